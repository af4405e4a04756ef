//! Client processes: copies of this program. Each receives a workload, runs it and returns the
//! results. Messages are JSON lines on pipes.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::load::{self, Client, Load, Outcome, Span};
use super::{Measured, Servers, System, Use, use_client};
use crate::process::own_cpu;

/// A client process. Dropping this value kills it. It also exits when its input pipe closes.
pub(super) struct Process {
    child: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

/// One process's part of a measurement.
#[derive(Serialize, Deserialize)]
struct Order {
    /// The load of all processes together.
    load: Load,
    /// This process's number, from 0.
    place: usize,
    processes: usize,
    /// The start time of the measurement window, on the clock that all processes share.
    from: SystemTime,
    window: Duration,
}

#[derive(Serialize, Deserialize)]
struct Answer {
    outcome: Outcome,
    /// CPU time of the process at the start and the end of the window.
    cpu: Vec<Duration>,
}

impl Process {
    /// Starts `bench` as a client, and waits until the servers have answered it.
    pub(super) fn start(bench: &Path, system: System, servers: &Servers) -> Result<Self, String> {
        let system = system.to_possible_value().expect("it came from the command line");
        let mut child = Command::new(bench)
            .args([COMMAND, system.get_name()])
            .args(&servers.addresses)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|e| format!("cannot start {}: {e}", bench.display()))?;
        let orders = child.stdin.take().expect("piped");
        let answers = BufReader::new(child.stdout.take().expect("piped"));
        let mut process = Self { child, orders, answers };
        process.answer().map(|()| process)
    }

    fn answer<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        receive(&mut self.answers)?.ok_or_else(|| String::from("a client process has ended"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Divides a workload among client processes, and measures those processes and the servers in one
/// time window.
pub(super) fn measure(
    servers: &Servers,
    clients: &mut [Process],
    round: usize,
    Span { warmup, window }: Span,
    load: Load,
) -> Result<Measured, String> {
    let (from, processes) = (SystemTime::now() + warmup, clients.len());
    for (place, client) in clients.iter_mut().enumerate() {
        send(&mut client.orders, &Order { load, place, processes, from, window })?;
    }
    let mut times = [from, from + window].map(|edge| {
        std::thread::sleep(until(edge));
        servers.cpu()
    });
    let answers: Vec<Answer> = clients.iter_mut().map(Process::answer).collect::<Result<_, _>>()?;
    for (edge, used) in times.iter_mut().enumerate() {
        used.push(answers.iter().map(|answer| answer.cpu[edge]).sum());
    }
    let outcome = Outcome::total(answers.into_iter().map(|answer| answer.outcome));
    Ok(Measured::new(round, window, outcome, &times))
}

/// The main loop of a client process that [`Process::start`] has started.
pub(crate) fn serve(system: System, addresses: &[String]) -> Result<(), String> {
    let mut servers = Servers { servers: Vec::new(), addresses: addresses.to_vec() };
    use_client(system, &mut servers, FollowOrders)
}

struct FollowOrders;

impl Use for FollowOrders {
    type Output = ();

    async fn call(self, client: &impl Client, _: &Servers) -> Result<(), String> {
        // The pipes block only the main thread. The connections run on the runtime's workers.
        let (mut orders, mut answers) = (BufReader::new(io::stdin()), io::stdout());
        send(&mut answers, &())?;
        while let Some(Order { load, place, processes, from, window }) = receive(&mut orders)? {
            let callers = load.callers(client).into_iter().skip(place).step_by(processes);
            let (span, mut cpu) = (Span { warmup: until(from), window }, Vec::new());
            let outcome = load::run(callers.collect(), span, || cpu.push(own_cpu())).await;
            send(&mut answers, &Answer { outcome, cpu })?;
        }
        Ok(())
    }
}

fn until(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::now()).unwrap_or_default()
}

fn send(pipe: &mut impl Write, message: &impl Serialize) -> Result<(), String> {
    let line = serde_json::to_string(message).expect("plain data") + "\n";
    pipe.write_all(line.as_bytes()).and_then(|()| pipe.flush()).map_err(broken)
}

/// The next message, or none if the other process has ended.
fn receive<T: DeserializeOwned>(pipe: &mut impl BufRead) -> Result<Option<T>, String> {
    let line = pipe.lines().next().transpose().map_err(broken)?;
    line.map(|line| serde_json::from_str(&line).map_err(broken)).transpose()
}

fn broken(error: impl std::error::Error) -> String {
    format!("the pipe of a client process: {error}")
}

/// The hidden command by which this program becomes a client process.
pub(crate) const COMMAND: &str = "run-client";
