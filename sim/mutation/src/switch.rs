//! The module `switch`, which the copy of core gains. The product's code has none.
//!
//! A mutant has a name, by which the environment switches it on, and a number in the code. While
//! all are off, the switch reports those that would have changed a decision. A test in which a
//! mutant changes none cannot detect it.

/// The environment variable that lists the mutants to switch on, separated by commas.
pub(crate) const VARIABLE: &str = "RING_MUTANTS";

/// The text to append to core's `lib.rs`. Core is `no_std`, but each program of the copy links
/// `std`.
pub(crate) fn module(names: &[&str]) -> String {
    let count = names.len();
    format!(
        r#"extern crate self as ring_core;
#[doc(hidden)]
pub mod switch {{
    extern crate std;
    use std::io::Write;
    use std::sync::LazyLock;
    use std::sync::atomic::{{AtomicBool, Ordering::Relaxed}};

    static IS_ON: LazyLock<[bool; {count}]> = LazyLock::new(|| {{
        let list = std::env::var({VARIABLE:?}).unwrap_or_default();
        {names:?}.map(|name: &str| list.split(',').any(|listed| listed == name))
    }});
    static HAS_DIFFERED: [AtomicBool; {count}] = [const {{ AtomicBool::new(false) }}; {count}];

    #[inline(never)]
    pub fn choose(mutant: usize, right: bool, wrong: bool) -> bool {{
        if right != wrong && !HAS_DIFFERED[mutant].load(Relaxed) {{
            HAS_DIFFERED[mutant].store(true, Relaxed);
            if !IS_ON.contains(&true) {{
                let line = std::format!("\n{DIFFERS}{{mutant}}\n");
                std::io::stderr().write_all(line.as_bytes()).unwrap();
            }}
        }}
        if IS_ON[mutant] {{ wrong }} else {{ right }}
    }}

    pub fn is_on(mutant: usize) -> bool {{ choose(mutant, false, true) }}
    pub fn lt<T: PartialOrd + ?Sized>(mutant: usize, a: &T, b: &T) -> bool {{ choose(mutant, a < b, a <= b) }}
    pub fn le<T: PartialOrd + ?Sized>(mutant: usize, a: &T, b: &T) -> bool {{ choose(mutant, a <= b, a < b) }}
    pub fn gt<T: PartialOrd + ?Sized>(mutant: usize, a: &T, b: &T) -> bool {{ choose(mutant, a > b, a >= b) }}
    pub fn ge<T: PartialOrd + ?Sized>(mutant: usize, a: &T, b: &T) -> bool {{ choose(mutant, a >= b, a > b) }}
}}
"#
    )
}

/// The mutants that the switch has reported on standard error.
pub(crate) fn differing(output: &str) -> Vec<usize> {
    let numbers = output.lines().filter_map(|line| line.strip_prefix(DIFFERS)?.parse().ok());
    let mut numbers: Vec<usize> = numbers.collect();
    // Two threads may report the same one.
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

const DIFFERS: &str = "would differ: mutant ";
