//! An operation of the typed API. It keeps the first error of its constructor and setters, and
//! reports it when it runs. A *part* is an operation inside another, such as a put in a batch, or
//! the child of a job.

#![expect(unsafe_code, reason = "parses the `ring_op_t` that it has built")]

use std::sync::Arc;

use libring::Transaction;
use ring_core::ids::len_u64;

use super::constructors::{Constructor, NO_CODE, Parameter};
use super::delivery::Delivery;
use super::draft::{Draft, Place};
use super::options::*;
use crate::error::Fault;
use crate::header::args::{RING_ARG_AMOUNT, RING_ARG_CANCELLED, ring_arg_t};
use crate::header::job::{RING_ARG_CHILDREN, RING_OP_JOB_ADD, RING_OP_JOB_TAKE, RING_STEP_ADD};
use crate::header::keys::{
    RING_OP_DELETE_RANGE, RING_OP_EXPIRE, RING_OP_GET_MANY, RING_OP_INCREMENT,
};
use crate::header::mirror::RING_ARG_MAX_BYTES;
use crate::header::topic::*;
use crate::header::types::*;
use crate::op::{Op, transaction};
use crate::sys::raw;

/// An operation that has not run yet. One thread at a time may use it.
pub struct libring_op_t {
    pub(super) constructor: &'static Constructor,
    pub(super) draft: Draft,
    pub(super) parts: Vec<libring_op_t>,
    /// The job or request that the operation answers.
    delivery: Option<Arc<Delivery>>,
    given: Vec<&'static Setting>,
    fault: Option<Fault>,
}

impl libring_op_t {
    pub(super) fn new(constructor: &'static Constructor) -> Self {
        let mut op = Self {
            constructor,
            draft: Draft::default(),
            parts: Vec::new(),
            delivery: None,
            given: Vec::new(),
            fault: None,
        };
        constructor.flags.iter().for_each(|&flag| op.turn_on(flag));
        op
    }

    /// Makes a change, and keeps its error unless there is an earlier one.
    pub(super) fn attempt(&mut self, change: impl FnOnce(&mut Self) -> Result<(), Fault>) {
        if let Err(fault) = change(self) {
            self.fault.get_or_insert(fault);
        }
    }

    pub(super) fn pass_number(&mut self, parameter: &Parameter, number: i128) -> Result<(), Fault> {
        let invalid = |problem| Fault::invalid(format!("{} {problem}", parameter.name));
        let converted = parameter.kind.convert(number).map_err(invalid)?;
        let stored = self.draft.set_number(parameter.place, converted);
        stored.map_err(|_| invalid(format!("is too large: {number}")))
    }

    pub(super) fn pass_bytes(&mut self, parameter: &Parameter, bytes: &[u8]) -> Result<(), Fault> {
        let invalid = |problem| Fault::invalid(format!("{} {problem}", parameter.name));
        parameter.kind.check(bytes).map_err(invalid)?;
        self.draft.set_bytes(parameter.place, bytes);
        Ok(())
    }

    pub(super) fn answer(&mut self, delivery: &Arc<Delivery>) {
        self.draft.op.target = delivery.id();
        self.draft.set_bytes(Place::Key, delivery.token());
        self.delivery = Some(Arc::clone(delivery));
    }

    pub(super) fn set_int(&mut self, setting: &'static Setting, number: i64) -> Result<(), Fault> {
        let parameter = self.accept(setting)?;
        if setting.kind == Kind::Switch && number == 0 {
            self.given.retain(|&given| given != setting);
        }
        self.pass_number(&parameter, number.into())
    }

    pub(super) fn set_bytes(
        &mut self,
        setting: &'static Setting,
        bytes: &[u8],
    ) -> Result<(), Fault> {
        let parameter = self.accept(setting)?;
        self.pass_bytes(&parameter, bytes)
    }

    pub(super) fn set_header(&mut self, name: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.accept(HEADER)?;
        let Draft { headers, arena, .. } = &mut self.draft;
        headers.push(ring_pair_t { name: arena.view(name), value: arena.view(value) });
        Ok(())
    }

    /// Declares that the parts are the children of this job.
    pub(super) fn make_parent(&mut self) -> Result<(), Fault> {
        if !self.is_job() {
            return Err(Fault::invalid("libring_set_children applies only to libring_op_job_add"));
        }
        let place = Place::Arg(RING_ARG_CHILDREN);
        let count = Parameter { name: "count", kind: Kind::Natural, place };
        self.pass_number(&count, len_u64(self.parts.len()).into())
    }

    /// A step or a job, followed by its children.
    pub(super) fn family(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(&self.parts)
    }

    pub(super) fn has(&self, setting: &Setting) -> bool {
        self.given.contains(&setting)
    }

    /// The bytes of a field.
    pub(super) fn bytes(&self, field: fn(&ring_op_t) -> ring_bytes_t) -> &[u8] {
        // SAFETY: the draft owns the memory of all its views.
        unsafe { raw::bytes(field(&self.draft.op), "") }.unwrap_or_default()
    }

    /// The jobs and requests that the operation and its parts answer.
    pub(super) fn deliveries(&self) -> Vec<Arc<Delivery>> {
        self.parts.iter().chain([self]).filter_map(|op| op.delivery.clone()).collect()
    }

    /// Validates the operation, and converts it as `ring_submit` does.
    pub(super) fn parse(&mut self) -> Result<Op<'_>, Fault> {
        self.check()?;
        if self.constructor.code == NO_CODE {
            return Err(self.invalid("this is a condition: use it in a transaction"));
        }
        self.refuse(&[MIN, MAX], "outside a transaction")?;
        let op = self.assemble()?;
        // SAFETY: `self` owns all that `op` points to, and the result borrows `self`.
        unsafe { Op::read(&raw const op) }.map_err(|fault| self.invalid(&fault.text))
    }

    /// Adds the operation to a transaction as a step.
    pub(super) fn add_to(&self, to: &Transaction) -> Result<(), Fault> {
        self.check_part(RING_OP_TRANSACT)?;
        let step = self.step();
        let children: Vec<ring_step_t> = self.parts.iter().map(Self::step).collect();
        let writes: Vec<_> = self.family().map(|it| it.draft.write_options()).collect();
        let args: Vec<_> = (0..).zip(self.family()).flat_map(|(at, it)| it.args_at(at)).collect();
        let op = ring_op_t {
            write_options: writes.as_ptr(),
            n_write_options: writes.len(),
            args: args.as_ptr(),
            n_args: args.len(),
            ..ring_op_t::default()
        };
        // SAFETY: `self` and this function own all that `op` and the steps point to.
        unsafe { transaction::add_step(to, &op, &step, &children) }
            .map_err(|fault| self.invalid(&fault.text))
    }

    /// Fails if an argument was invalid, or the options contradict each other.
    pub(super) fn check(&self) -> Result<(), Fault> {
        self.problem().map_or(Ok(()), |problem| Err(self.invalid(&problem)))
    }

    /// Fails if one of these options is set. `context` completes "does not apply".
    pub(super) fn refuse(&self, settings: &[&Setting], context: &str) -> Result<(), Fault> {
        match self.given.iter().find(|given| settings.contains(given)) {
            Some(given) => Err(self.invalid(&format!("{} does not apply {context}", given.name))),
            None => Ok(()),
        }
    }

    pub(super) fn invalid(&self, problem: &str) -> Fault {
        Fault::invalid(format!("{}: {problem}", self.constructor.name))
    }

    fn accept(&mut self, setting: &'static Setting) -> Result<Parameter, Fault> {
        let Setting { name, kind, .. } = *setting;
        let Some(accepted) = self.constructor.accepted().find(|it| it.setting == setting) else {
            let names: Vec<&str> = self.constructor.accepted().map(|it| it.setting.name).collect();
            let names = if names.is_empty() { "no options".into() } else { names.join(", ") };
            return Err(Fault::invalid(format!("{name} does not apply; it takes {names}")));
        };
        if let Some(flag) = accepted.flag {
            self.turn_on(flag);
        }
        if !self.has(setting) {
            self.given.push(setting);
        }
        Ok(Parameter { name, kind, place: accepted.place })
    }

    fn is_job(&self) -> bool {
        self.constructor.step == Some(RING_STEP_ADD)
    }

    fn is_timed(&self) -> bool {
        self.has(TTL_MS) || self.has(EXPIRES_AT_MS)
    }

    /// LIBRING_MAX_BYTES, if this is a write of a key.
    fn budget(&self) -> Option<i64> {
        let is_write = matches!(
            self.constructor.code,
            RING_OP_PUT | RING_OP_CAS | RING_OP_INCREMENT | RING_OP_EXPIRE
        );
        let given = self.draft.args.iter().find(|arg| is_write && arg.name == RING_ARG_MAX_BYTES);
        given.map(|arg| arg.number)
    }

    /// The budget of a batch, which `ring.h` applies to each of its puts with a TTL or a time.
    fn batch_budget(&self) -> Result<Option<ring_arg_t>, Fault> {
        let mut budgets = self.parts.iter().filter(|part| part.is_timed()).map(Self::budget);
        let first = budgets.next().flatten();
        if budgets.any(|budget| budget != first) {
            return Err(self.invalid(
                "its puts with a TTL or a time differ in LIBRING_MAX_BYTES: use libring_op_atomic",
            ));
        }
        let arg = |number| ring_arg_t { name: RING_ARG_MAX_BYTES, number, ..ring_arg_t::default() };
        Ok(first.map(arg))
    }

    fn takes(&self, kind: Kind) -> bool {
        self.constructor.parameters.iter().any(|parameter| parameter.kind == kind)
    }

    /// What the arrays of the `ring_op_t` list: the parts with their children, after a parent.
    fn elements(&self) -> impl Iterator<Item = &Self> {
        self.is_job().then_some(self).into_iter().chain(self.parts.iter().flat_map(Self::family))
    }

    fn turn_on(&mut self, place: Place) {
        let flag = Parameter { name: "a flag", kind: Kind::Switch, place };
        self.attempt(|op| op.pass_number(&flag, 1));
    }

    fn problem(&self) -> Option<String> {
        if let Some(fault) = &self.fault {
            return Some(fault.text.to_string());
        }
        if self.takes(Kind::JobId) && self.has(JOB_REF) == (self.draft.op.key.len > 0) {
            return Some("pass an id, or else NULL with LIBRING_JOB_REF".into());
        }
        let required = self.constructor.required;
        if !required.is_empty() && !required.iter().any(|setting| self.has(setting)) {
            let names: Vec<&str> = required.iter().map(|setting| setting.name).collect();
            return Some(format!("set {}", names.join(" or ")));
        }
        if let Some(problem) = self.delivery.as_ref().and_then(|it| it.problem(&self.draft.args)) {
            return Some(problem.into());
        }
        if self.given.is_empty() { None } else { self.contradiction() }
    }

    fn contradiction(&self) -> Option<String> {
        for group in ALTERNATIVES {
            let mut given = group.iter().filter(|setting| self.has(setting));
            if let Some((first, second)) = given.next().zip(given.next()) {
                return Some(format!("set {} or {}, not both", first.name, second.name));
            }
        }
        for [setting, needed] in PREREQUISITES {
            if self.has(setting) && !self.has(needed) {
                return Some(format!("{} needs {}", setting.name, needed.name));
            }
        }
        match self.budget() {
            Some(0) => return Some("LIBRING_MAX_BYTES must be at least 1, not 0".into()),
            Some(_) if !self.is_timed() => {
                let text = "LIBRING_MAX_BYTES needs LIBRING_TTL_MS or LIBRING_EXPIRES_AT_MS";
                return Some(text.into());
            }
            Some(_) | None => {}
        }
        let Draft { op, proc_options, .. } = &self.draft;
        if (proc_options.backoff_min_ns > 0) != (proc_options.backoff_max_ns > 0) {
            let text =
                "LIBRING_BACKOFF_MIN_MS and LIBRING_BACKOFF_MAX_MS are both 0, or neither is";
            return Some(text.into());
        }
        let is_unbounded = (self.has(PREFIX) || self.has(FROM)) && op.key.len + op.value.len == 0;
        (self.constructor.code == RING_OP_DELETE_RANGE && is_unbounded)
            .then(|| "the range has no bound; libring_op_clear deletes all keys".into())
    }

    /// Returns the `ring_op_t`, with its arrays.
    fn assemble(&mut self) -> Result<ring_op_t, Fault> {
        let size = u32::try_from(size_of::<ring_op_t>()).unwrap_or(0);
        let mut op = ring_op_t { size, op: self.constructor.code, ..self.draft.op };
        let is_parent = self.is_job() && !self.parts.is_empty();
        let mut args = if is_parent { Vec::new() } else { self.draft.args.clone() };
        if is_parent || self.takes(Kind::Ops) {
            self.check_parts()?;
            self.attach_parts(&mut op);
            if matches!(op.op, RING_OP_TRANSACT | RING_OP_JOB_ADD) {
                args.extend(
                    (0..).zip(self.elements()).flat_map(|(index, part)| part.args_at(index)),
                );
            } else if op.op == RING_OP_BATCH {
                args.extend(self.batch_budget()?);
            }
        } else {
            self.attach_arrays(&mut op);
        }
        if op.op == RING_OP_COMMIT && self.has(DEDUPE_KEY) {
            args.push(ring_arg_t { name: RING_ARG_CANCELLED, number: 1, ..ring_arg_t::default() });
        }
        op.n_args = args.len();
        op.args = self.draft.arena.array(args);
        Ok(op)
    }

    fn attach_arrays(&mut self, op: &mut ring_op_t) {
        let draft = &mut self.draft;
        match op.op {
            RING_OP_PUT | RING_OP_CAS | RING_OP_INCREMENT | RING_OP_EXPIRE | RING_OP_COMMIT
            | RING_OP_JOB_ADD
                if !self.given.is_empty() =>
            {
                op.n_write_options = 1;
                op.write_options = draft.arena.keep(draft.write_options());
            }
            RING_OP_REQUEST | RING_OP_RESPOND => {
                op.n_headers = draft.headers.len();
                op.headers = draft.headers.as_ptr();
            }
            RING_OP_GET_MANY => {
                op.n_keys = draft.list.len();
                op.keys = draft.list.as_ptr();
            }
            RING_OP_WAIT_FOR_PROCS => {
                let proc = |&name| ring_proc_t { name, ..ring_proc_t::default() };
                op.n_procs = draft.list.len();
                op.procs = draft.arena.array(draft.list.iter().map(proc).collect());
            }
            RING_OP_JOB_TAKE => {
                op.n_procs = 1;
                op.procs = draft.arena.keep(draft.proc);
            }
            _ if draft.proc.topic.len > 0 => {
                op.n_procs = 1;
                op.procs = draft.arena.keep(draft.proc);
                op.n_proc_options = 1;
                op.proc_options = draft.arena.keep(draft.proc_options);
            }
            _ => {}
        }
    }

    fn check_parts(&self) -> Result<(), Fault> {
        let code = self.constructor.code;
        let Some(first) = self.elements().next() else {
            let may_be_empty = matches!(code, RING_OP_TRANSACT | RING_OP_ACK | RING_OP_COMMIT);
            return if may_be_empty { Ok(()) } else { Err(self.invalid("count must not be 0")) };
        };
        for (index, part) in self.parts.iter().enumerate() {
            let invalid = |problem: &str| self.invalid(&format!("owned[{index}]: {problem}"));
            let is_elsewhere = part.bytes(|op| op.partition) != first.bytes(|op| op.partition);
            if self.is_job() && (is_elsewhere || !part.parts.is_empty()) {
                return Err(invalid("a child is a job in its parent's queue, without children"));
            }
            part.check_part(code).map_err(|fault| invalid(&fault.text))?;
            if matches!(code, RING_OP_BATCH | RING_OP_JOB_ADD) && is_elsewhere {
                return Err(invalid("another partition or queue needs libring_op_atomic"));
            }
        }
        Ok(())
    }

    /// Fails unless an operation with the code `whole` can carry this one with all its options.
    fn check_part(&self, whole: u16) -> Result<(), Fault> {
        self.check()?;
        let Constructor { code, step, .. } = *self.constructor;
        let is_single = code == whole && self.draft.proc.topic.len > 0;
        let (fits, expected) = match whole {
            RING_OP_BATCH => (matches!(code, RING_OP_PUT | RING_OP_DELETE), "a put or a delete"),
            RING_OP_JOB_ADD => (step == Some(RING_STEP_ADD), "libring_op_job_add"),
            RING_OP_CLAIM => (is_single, "libring_op_claim"),
            RING_OP_JOB_TAKE => (is_single, "libring_op_job_take"),
            RING_OP_TRANSACT => (step.is_some(), "a step, such as a put or libring_op_expect"),
            _ => (step == Some(RING_STEP_APPEND), "libring_op_topic_commit"),
        };
        if !fits {
            return Err(self.invalid(&format!("expected {expected}")));
        }
        if self.is_job() {
            self.check_parts()?;
        }
        let context = "inside another operation or a transaction";
        if whole == RING_OP_JOB_ADD {
            self.refuse(&[PROC], context)?;
        }
        self.refuse(OF_WHOLE_CALL, context)
    }

    fn attach_parts(&mut self, op: &mut ring_op_t) {
        let count = self.elements().count();
        if matches!(op.op, RING_OP_CLAIM | RING_OP_JOB_TAKE) {
            op.n_procs = count;
            op.procs = self.array_of(|part| part.draft.proc);
            if op.op == RING_OP_CLAIM {
                op.n_proc_options = count;
                op.proc_options = self.array_of(|part| part.draft.proc_options);
            }
            return;
        }
        op.n_write_options = count;
        op.write_options = self.array_of(|part| part.draft.write_options());
        let partition = self.parts.first().map(|part| part.draft.op.partition).unwrap_or_default();
        match op.op {
            RING_OP_TRANSACT => {
                op.n_steps = count;
                op.steps = self.array_of(Self::step);
            }
            RING_OP_BATCH => {
                op.partition = partition;
                op.n_changes = count;
                op.changes = self.array_of(|part| {
                    let ring_op_t { key, value, .. } = part.draft.op;
                    ring_change_t { op: part.constructor.code.into(), reserved: 0, key, value }
                });
            }
            RING_OP_JOB_ADD => {
                let name = ring_bytes_t::default();
                op.value = ring_bytes_t::default();
                op.partition = partition;
                op.n_logs = count;
                op.logs = self.array_of(|part| ring_pair_t { name, value: part.draft.op.value });
            }
            _ => {
                op.n_logs = count;
                op.logs = self.array_of(|part| ring_pair_t {
                    name: part.draft.op.partition,
                    value: part.draft.op.value,
                });
            }
        }
    }

    /// Builds an array with a value for each of [`Self::elements`].
    fn array_of<T: 'static>(&mut self, element: impl Fn(&Self) -> T) -> *const T {
        let values = self.elements().map(element).collect();
        self.draft.arena.array(values)
    }

    fn step(&self) -> ring_step_t {
        let ring_op_t { flags, limit, expect, partition, key, value, .. } = self.draft.op;
        let kind = self.constructor.step.unwrap_or(0);
        let keys = limit.try_into().unwrap_or(u32::MAX);
        ring_step_t { kind, flags, keys, expect, partition, key, value }
    }

    /// The tagged arguments of a part.
    fn args_at(&self, index: u32) -> impl Iterator<Item = ring_arg_t> {
        let number = self.draft.op.amount;
        let amount = ring_arg_t { name: RING_ARG_AMOUNT, number, ..ring_arg_t::default() };
        let amount = (self.constructor.code == RING_OP_INCREMENT).then_some(amount);
        self.draft.args.iter().copied().chain(amount).map(move |arg| ring_arg_t { index, ..arg })
    }
}

/// The options that a part cannot have.
const OF_WHOLE_CALL: &[&Setting] = &[
    TIMEOUT_MS,
    DEDUPE_KEY,
    OUTPUT,
    LIMIT,
    WAIT_MS,
    PREFETCH,
    SKIP_DISABLED,
    SKIP_TRANSIENT,
    IF_REVISION,
];
