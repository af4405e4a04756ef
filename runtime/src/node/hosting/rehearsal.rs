//! Tries the address `listen` of a process whose host has none.
//!
//! A reload that adds a wrong address then fails the opens of the new processes. Otherwise it would
//! succeed, and the member would be down as soon as the last old process had ended.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};

use crate::error::open::OpenError;
use crate::options::Options;

/// Blocks while a name is resolved.
///
/// # Errors
/// A member with these options could not listen now.
pub(super) fn check_listen(options: &Options) -> Result<(), OpenError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let listening = runtime.map_err(OpenError::System)?.block_on(options.listening())?;
    let Some((listening, address)) = listening.zip(options.listen_address()) else { return Ok(()) };
    // As for a member, one address of a name is enough, unless another is in use.
    let mut errors: Vec<io::Error> =
        listening.addresses.iter().filter_map(|at| bind(*at).err()).collect();
    if errors.len() < listening.addresses.len() {
        errors.retain(|error| error.kind() == ErrorKind::AddrInUse);
    }
    errors.pop().map_or(Ok(()), |source| Err(OpenError::Listen { address, source }))
}

/// The socket never listens, so on Linux a member can bind the same address meanwhile.
fn bind(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())
}
