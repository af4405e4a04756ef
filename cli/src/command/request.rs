//! `ring request`: sends a request to a handler.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use libring::{Bytes, Call, Error, MemberId, Node, Response, StreamReader, StreamWriter, Way};
use ring_cli_bulk::escape::escape;
use ring_core::ids::len_u64;
use serde_json::{Map, Value};
use tokio::io::AsyncRead;

use crate::connect::connect;
use crate::exit::{self, Code, Stop};
use crate::flags::{Common, limits, parse_header};
use crate::output;

/// `ring request`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("whom").required(true).args(["key", "member", "partition"]))]
pub(crate) struct Request {
    /// The route, like `monitoring/info`, `monitoring/memory` or `monitoring/trace`
    pub(crate) route: String,
    /// Send the request to the owner of this key
    #[arg(long)]
    pub(crate) key: Option<String>,
    /// Send the request to the member with this name
    #[arg(long, value_name = "NAME")]
    pub(crate) member: Option<String>,
    /// Send the request to the leader of this partition
    #[arg(long, value_name = "NAME")]
    pub(crate) partition: Option<String>,
    /// The body; `@FILE` reads it from a file, `-` from stdin
    #[arg(long, value_name = "TEXT", allow_negative_numbers = true, allow_hyphen_values = true)]
    pub(crate) body: Option<OsString>,
    /// A header; may be given several times
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = parse_header)]
    pub(crate) headers: Vec<(String, String)>,
    /// Print the response's headers before its body
    #[arg(long)]
    pub(crate) show_headers: bool,
    /// Send a stream with the request: `NAME=@FILE`, or `NAME=-` for stdin
    #[arg(long, value_name = "NAME=@FILE", value_parser = parse_upload)]
    pub(crate) upload: Option<(String, PathBuf)>,
    /// Also print this stream of the response (such as `keys` of `monitoring/trace`)
    #[arg(long, value_name = "NAME")]
    pub(crate) stream: Option<String>,
    /// Never retry; report an unknown outcome if the request may have been handled
    #[arg(long)]
    pub(crate) once: bool,
    /// Do not wait for a response
    #[arg(long, conflicts_with_all = ["stream", "upload", "member", "partition"])]
    pub(crate) fire: bool,
}

/// Sends one request and prints the response.
pub(crate) async fn run(common: &Common, args: &Request) -> Result<(), Stop> {
    // Read before connecting: typing the body may take longer than a call's timeout.
    let body = body(args)?;
    let node = connect(common, common.timeout_or(Duration::from_secs(10))).await?;
    let mut request = libring::Request::new(args.route.as_str()).body(body);
    for (name, value) in &args.headers {
        request = request.header(name.as_str(), value.clone());
    }
    if let Some(name) = &args.stream {
        request = request.stream(name.as_str(), Way::Down);
    }
    let upload =
        args.upload.as_ref().map(|(name, path)| Ok((name, path, source(path)?))).transpose()?;
    if let Some((name, ..)) = &upload {
        request = request.stream(name.as_str(), Way::Up);
    }
    if args.once {
        request = request.once();
    }
    let what = format!("request \"{}\"", args.route);
    let failed = |error: Error| Stop::call(&what, &error);
    if args.fire {
        let key = args.key.clone().unwrap_or_default();
        return node.fire(key, request).await.map_err(failed);
    }
    let mut call = begin(&node, args, request, &what)?;
    if let Some((name, path, from)) = upload
        && let Some(stream) = call.writer(name)
    {
        // Upload concurrently: the response may arrive before the whole input is read.
        tokio::spawn(send(from, path.clone(), stream));
    }
    let mut response = call.response().await.map_err(failed)?;
    let stream = args.stream.as_deref().and_then(|name| response.reader(name));
    if args.show_headers && !common.json {
        for (name, value) in &response.headers {
            output::line(format!("{}: {}", escape(name), output::show(value)))?;
        }
    }
    show(common.json, &response)?;
    match stream {
        Some(stream) => follow(stream, &what).await,
        None => Ok(()),
    }
}

fn begin(node: &Node, args: &Request, request: libring::Request, what: &str) -> Result<Call, Stop> {
    let begun = if let Some(name) = &args.member {
        node.call_member(member(node, name)?, request)
    } else if let Some(name) = &args.partition {
        node.partition(name).begin(request)
    } else {
        node.call(args.key.clone().unwrap_or_default(), request)
    };
    begun.map_err(|error| Stop::call(what, &error))
}

fn member(node: &Node, name: &str) -> Result<MemberId, Stop> {
    let members = node.members();
    let found = members.iter().find(|member| member.name == name);
    found.map(|member| member.id).ok_or_else(|| {
        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        let names = names.join(", ");
        Stop::new(Code::Usage, format!("no member is called \"{name}\"; the members are {names}"))
    })
}

fn show(json: bool, response: &Response) -> Result<(), Stop> {
    let body = &response.body;
    if !json {
        return if body.is_empty() { Ok(()) } else { output::line(output::show_value(body)) };
    }
    let mut headers = Map::new();
    for (name, value) in &response.headers {
        output::put_bytes(&mut headers, name, value);
    }
    let mut object = Map::from_iter([(String::from("headers"), Value::from(headers))]);
    output::put_bytes(&mut object, "body", body);
    output::json(&Value::from(object))
}

/// Prints a stream as it arrives, until it ends or the user interrupts.
async fn follow(mut stream: StreamReader, what: &str) -> Result<(), Stop> {
    loop {
        let next = tokio::select! {
            next = stream.next() => next,
            () = crate::signal::ctrl_c() => return Ok(()),
        };
        match next {
            Ok(Some(bytes)) => output::write(&bytes)?,
            Ok(None) => return Ok(()),
            Err(broken) => return Err(Stop::new(Code::Unreachable, format!("{what}: {broken}"))),
        }
    }
}

type Source = Box<dyn AsyncRead + Send + Unpin>;

/// Opens the file to upload; `-` is stdin.
fn source(path: &Path) -> Result<Source, Stop> {
    if path == Path::new("-") {
        return Ok(Box::new(tokio::io::stdin()));
    }
    let file = fs::File::open(path).map_err(|e| Stop::io(path.display().to_string(), &e))?;
    Ok(Box::new(tokio::fs::File::from_std(file)))
}

/// Uploads the input as it is read. A read error resets the stream.
async fn send(mut from: Source, path: PathBuf, mut stream: StreamWriter) {
    match tokio::io::copy(&mut from, &mut stream).await {
        // Ignore an error. A reset means that the handler has responded or is gone, and in both
        // cases the request's result reports what happened.
        Ok(_) => drop(stream.finish().await),
        Err(error) => {
            exit::aside(&format!("({}: {error}: the upload is incomplete)", path.display()))
        }
    }
}

/// The body as given: text, `@FILE`, or `-` for stdin.
fn body(args: &Request) -> Result<Bytes, Stop> {
    let Some(given) = &args.body else { return Ok(Bytes::new()) };
    let text = given.to_string_lossy();
    if text == "-" || text == "@-" {
        if args.upload.as_ref().is_some_and(|(_, path)| path == Path::new("-")) {
            let problem = "--body and --upload cannot both read stdin: give one of them as @FILE";
            return Err(Stop::new(Code::Usage, problem));
        }
        return read_body(io::stdin(), "stdin");
    }
    match text.strip_prefix('@') {
        Some(path) => read_body(fs::File::open(path).map_err(|e| Stop::io(path, &e))?, path),
        None => Ok(Bytes::copy_from_slice(given.as_encoded_bytes())),
    }
}

/// Reads no further than the limit of a body, because the input may be endless.
fn read_body(input: impl Read, name: &str) -> Result<Bytes, Stop> {
    let bytes_max = limits::options().limits.body_bytes;
    let mut body = Vec::new();
    input.take(len_u64(bytes_max) + 1).read_to_end(&mut body).map_err(|e| Stop::io(name, &e))?;
    if body.len() > bytes_max {
        let text = format!(
            "the body in {name} is too large: it exceeds the limit of {bytes_max} \
             (limits.body_bytes): make it smaller, or send it as a stream with --upload"
        );
        return Err(Stop::new(Code::Refused, text));
    }
    Ok(body.into())
}

/// Parses a stream's name and the file with its bytes; `-` is stdin.
fn parse_upload(text: &str) -> Result<(String, PathBuf), String> {
    let expected = "expected NAME=@FILE or NAME=-";
    let (name, from) = text.split_once('=').ok_or(expected)?;
    let path = if from == "-" { from } else { from.strip_prefix('@').ok_or(expected)? };
    Ok((name.to_owned(), path.into()))
}
