//! A network namespace for each member, which a test can disconnect.

use std::process::{self, Command};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::program::Program;

/// Network namespaces with one address each, joined by a bridge that this process is also on. They
/// are removed on drop.
#[derive(Debug)]
pub struct Network {
    bridge: String,
    /// The third octet of all addresses.
    place: u32,
    count: usize,
}

impl Network {
    /// Makes `count` namespaces.
    ///
    /// # Errors
    /// The machine does not support this. The error names the command that failed.
    ///
    /// # Panics
    /// When `count` is too large.
    pub fn new(count: usize) -> Result<Self, String> {
        assert!(count < 100, "too many members for the addresses and names");
        // Check that `ip` exists first: a failure to start it later would panic.
        Command::new("ip").arg("-V").output().map_err(|error| format!("ip: {error}"))?;
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let (process, number) = (process::id(), CREATED.fetch_add(1, Ordering::Relaxed));
        let bridge = format!("ring{process:x}n{number}");
        // If a later step fails, dropping this removes everything created so far.
        let network = Self { bridge, place: (process + number) % 256, count };
        let bridge = &network.bridge;
        ip(&format!("link add {bridge} type bridge"))?;
        ip(&format!("addr add 198.18.{}.254/24 dev {bridge}", network.place))?;
        ip(&format!("link set {bridge} up"))?;
        for k in 0..count {
            let (namespace, cable) = (network.namespace(k), network.cable(k));
            ip(&format!("netns add {namespace}"))?;
            ip(&format!("link add {cable} type veth peer name eth0 netns {namespace}"))?;
            ip(&format!("link set {cable} master {bridge} up"))?;
            let host = network.host(k);
            ip(&format!("-n {namespace} addr add {host}/24 dev eth0"))?;
            ip(&format!("-n {namespace} link set eth0 up"))?;
            ip(&format!("-n {namespace} link set lo up"))?;
        }
        Ok(network)
    }

    /// The address of the `k`th member, for the other members and for this process.
    #[must_use]
    pub fn address(&self, k: usize) -> String {
        format!("{}:7400", self.host(k))
    }

    /// The same command, run in the namespace of the `k`th member.
    #[must_use]
    pub fn inside(&self, k: usize, command: &Command) -> Command {
        let mut inside = Command::new("ip");
        inside.args(["netns", "exec", &self.namespace(k)]);
        inside.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => inside.env(name, value),
                None => inside.env_remove(name),
            };
        }
        inside
    }

    /// Disconnects a member. Traffic in both directions is dropped silently.
    ///
    /// # Panics
    /// When the command fails.
    pub fn cut(&self, k: usize) {
        self.set_cable(k, "down");
    }

    /// Reconnects a member.
    ///
    /// # Panics
    /// When the command fails.
    pub fn heal(&self, k: usize) {
        self.set_cable(k, "up");
    }

    fn set_cable(&self, k: usize, to: &str) {
        ip(&format!("link set {} {to}", self.cable(k))).expect("the link exists");
    }

    fn namespace(&self, k: usize) -> String {
        format!("{}-{k}", self.bridge)
    }

    /// The name of the member's interface on the bridge. At most 15 bytes.
    fn cable(&self, k: usize) -> String {
        format!("{}-{k}", self.bridge)
    }

    fn host(&self, k: usize) -> String {
        format!("198.18.{}.{}", self.place, k + 1)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Deleting fails for a namespace that was never created or is already gone.
        for k in 0..self.count {
            drop(ip(&format!("link del {}", self.cable(k))));
            drop(ip(&format!("netns del {}", self.namespace(k))));
        }
        drop(ip(&format!("link del {}", self.bridge)));
    }
}

fn ip(words: &str) -> Result<(), String> {
    let mut command = Command::new("ip");
    command.args(words.split_whitespace());
    let exit = Program::spawn(command).wait_exit();
    match exit.code {
        Some(0) => Ok(()),
        _ => Err(format!("ip {words}: {}", exit.stderr.trim())),
    }
}
