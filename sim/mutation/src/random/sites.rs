//! Finds the places in a file at which one small change gives a mutant.
//!
//! | kind | change |
//! |---|---|
//! | `statement` | a call, or an assignment to a field, is deleted |
//! | `guard` | the condition of an `if` without `else`, of an arm or of a `filter` is ignored |
//! | `operand` | an operand of a conjunction or a disjunction is ignored |
//! | `comparison` | `<` and `<=` are exchanged, or `>` and `>=` |
//!
//! # Limits
//!
//! The arguments of macros have no sites. An ignored condition is still evaluated.

use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

use proc_macro2::Span;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, BinOp, Block, Expr, Signature, Stmt};

/// A place, and its change.
#[derive(Clone, Debug)]
pub(super) struct Site {
    /// Such as `raft/mod.rs:674:17:statement`.
    pub(super) name: String,
    pub(super) file: PathBuf,
    pub(super) lines: RangeInclusive<usize>,
    pub(super) bytes: Range<usize>,
    pub(super) change: Change,
}

/// In the order from the outside in, if several apply to the same code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Statement,
    /// The condition always has this value.
    Guard(bool),
    /// The operand always has this value.
    Operand(bool),
    /// The bytes of the operator, and the function of the switch that replaces it.
    Comparison(Range<usize>, &'static str),
}

struct Finder<'a> {
    file: &'a Path,
    sites: Vec<Site>,
    /// Whether the code can read the switch, unlike that of a constant.
    is_in_function: bool,
}

/// The sites of a file of core.
pub(super) fn find(file: &Path, text: &str) -> syn::Result<Vec<Site>> {
    let mut finder = Finder { file, sites: Vec::new(), is_in_function: false };
    finder.visit_file(&syn::parse_file(text)?);
    Ok(finder.sites)
}

impl Finder<'_> {
    fn add(&mut self, span: Span, change: Change) {
        let kind = match change {
            Change::Statement => "statement",
            Change::Guard(_) => "guard",
            Change::Operand(_) => "operand",
            Change::Comparison(..) => "comparison",
        };
        let (start, short) = (span.start(), self.file.strip_prefix(FOLDER).unwrap_or(self.file));
        self.sites.push(Site {
            name: format!("{}:{}:{}:{kind}", short.display(), start.line, start.column + 1),
            file: self.file.to_owned(),
            lines: start.line..=span.end().line,
            bytes: span.byte_range(),
            change,
        });
    }

    fn add_guard(&mut self, condition: &Expr, value: bool) {
        if !operands(condition, true).iter().any(|operand| matches!(operand, Expr::Let(_))) {
            self.add(condition.span(), Change::Guard(value));
        }
    }

    fn enter_function(&mut self, attributes: &[Attribute], signature: &Signature, body: &Block) {
        let is_eligible = signature.constness.is_none() && !is_for_tests(attributes);
        let outer = std::mem::replace(&mut self.is_in_function, is_eligible);
        self.visit_block(body);
        self.is_in_function = outer;
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        let is_skipped = matches!(item, syn::Item::Mod(it) if is_for_tests(&it.attrs))
            || matches!(item, syn::Item::Impl(it) if is_for_tests(&it.attrs))
            || matches!(item, syn::Item::Const(_) | syn::Item::Static(_));
        if !is_skipped {
            visit::visit_item(self, item);
        }
    }

    fn visit_item_fn(&mut self, function: &'ast syn::ItemFn) {
        self.enter_function(&function.attrs, &function.sig, &function.block);
    }

    fn visit_impl_item_fn(&mut self, function: &'ast syn::ImplItemFn) {
        self.enter_function(&function.attrs, &function.sig, &function.block);
    }

    fn visit_trait_item_fn(&mut self, function: &'ast syn::TraitItemFn) {
        if let Some(body) = &function.default {
            self.enter_function(&function.attrs, &function.sig, body);
        }
    }

    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        if self.is_in_function && matches!(statement, Stmt::Expr(it, Some(_)) if has_effect(it)) {
            self.add(statement.span(), Change::Statement);
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_pat_guard(&mut self, pattern: &'ast syn::PatGuard) {
        if self.is_in_function {
            self.add_guard(&pattern.guard, true);
        }
        visit::visit_pat_guard(self, pattern);
    }

    fn visit_expr(&mut self, expression: &'ast Expr) {
        if !self.is_in_function || matches!(expression, Expr::Const(_)) {
            return;
        }
        if let Some(is_and) = is_and(expression) {
            for operand in operands(expression, is_and) {
                if !matches!(operand, Expr::Let(_)) {
                    self.add(operand.span(), Change::Operand(is_and));
                }
                self.visit_expr(operand);
            }
            return;
        }
        if let Expr::If(it) = expression
            && it.else_branch.is_none()
        {
            self.add_guard(&it.cond, !ends_with_exit(&it.then_branch));
        } else if let Expr::MethodCall(call) = expression
            && call.method == "filter"
            && let Some(Expr::Closure(closure)) = call.args.first()
        {
            self.add_guard(&closure.body, true);
        } else if let Expr::Binary(it) = expression
            && let Some(function) = comparison(&it.op)
        {
            self.add(it.span(), Change::Comparison(it.op.span().byte_range(), function));
        }
        visit::visit_expr(self, expression);
    }
}

/// `Some(true)` for `&&`, and `Some(false)` for `||`.
fn is_and(expression: &Expr) -> Option<bool> {
    let Expr::Binary(binary) = expression else { return None };
    matches!(binary.op, BinOp::And(_) | BinOp::Or(_)).then_some(matches!(binary.op, BinOp::And(_)))
}

/// The operands of a chain of `&&`, or of `||`.
fn operands(expression: &Expr, of_and: bool) -> Vec<&Expr> {
    if let Expr::Binary(binary) = expression
        && is_and(expression) == Some(of_and)
    {
        return [operands(&binary.left, of_and), operands(&binary.right, of_and)].concat();
    }
    vec![expression]
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the enum is that of another crate")]
fn comparison(operator: &BinOp) -> Option<&'static str> {
    match operator {
        BinOp::Lt(_) => Some("lt"),
        BinOp::Le(_) => Some("le"),
        BinOp::Gt(_) => Some("gt"),
        BinOp::Ge(_) => Some("ge"),
        _ => None,
    }
}

/// An assignment to a variable is excluded, because it may initialize that.
#[expect(clippy::wildcard_enum_match_arm, reason = "the enum is that of another crate")]
fn has_effect(statement: &Expr) -> bool {
    match statement {
        Expr::Try(it) => has_effect(&it.expr),
        Expr::Assign(it) => !matches!(*it.left, Expr::Path(_)),
        // As a statement, a binary expression is a compound assignment.
        Expr::Call(_) | Expr::MethodCall(_) | Expr::Binary(_) => true,
        _ => false,
    }
}

fn ends_with_exit(block: &Block) -> bool {
    let last = block.stmts.last();
    matches!(last, Some(Stmt::Expr(Expr::Return(_) | Expr::Continue(_) | Expr::Break(_), _)))
}

fn is_for_tests(attributes: &[Attribute]) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident("cfg") && list.tokens.to_string() == "test")
}

pub(super) const FOLDER: &str = "core/src";

#[cfg(test)]
mod tests {
    use super::*;

    fn sites(text: &str) -> Vec<(&str, Change)> {
        let sites = find(Path::new("core/src/a.rs"), text).unwrap();
        sites.into_iter().map(|site| (&text[site.bytes], site.change)).collect()
    }

    #[test]
    fn each_kind_is_found() {
        let text = "fn f() { if a < b || c { return; } if let Some(d) = e && g { h.i += 1; } \
                    x = j.filter(|k| l); match m { n if o => p()?, _ => { q()?; } } }";
        let expected = [
            ("a < b || c", Change::Guard(false)),
            ("a < b", Change::Operand(false)),
            ("a < b", Change::Comparison(14..15, "lt")),
            ("c", Change::Operand(false)),
            ("g", Change::Operand(true)),
            ("h.i += 1;", Change::Statement),
            ("l", Change::Guard(true)),
            ("o", Change::Guard(true)),
            ("q()?;", Change::Statement),
        ];
        assert_eq!(sites(text), expected);
    }

    #[test]
    fn constants_and_tests_have_no_sites() {
        let text = "const A: bool = 1 < 2; const fn f() { g(); } fn h() -> bool { const { 1 < 2 } } \
                    #[cfg(test)] mod tests { fn i() { j(); } } #[cfg(test)] fn k() { l(); }";
        assert_eq!(sites(text), []);
    }

    #[test]
    fn a_name_gives_the_line_and_the_column() {
        let sites = find(Path::new("core/src/raft/mod.rs"), "fn f() {\n    g();\n}").unwrap();
        assert_eq!(sites[0].name, "raft/mod.rs:2:5:statement");
    }
}
