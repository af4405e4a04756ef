//! Members of weight 0 divide keys among themselves by rendezvous hashing. They store nothing, so
//! an autoscaler may start and kill them freely.
//!
//! Two members may briefly choose different owners, and a request to a member that has just failed
//! times out. Clients see no tags, so only members can route in this way.
//!
//! Run it with `cargo run -p libring --example rendezvous`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use libring::{Bytes, Data, HandlerError, Incoming, Member, Node, Options, Request, slot_of};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let store = Node::open(options("store")).await?;
    let seed = store.address().ok_or("the member does not listen")?.to_string();
    let a = start_web("a", &seed).await?;
    let b = start_web("b", &seed).await?;
    let c = start_web("c", &seed).await?;

    let before = ask_owners(&a, 3).await?;
    assert_eq!(before, ask_owners(&b, 3).await?, "all members choose the same owners");

    c.close().await?;
    let after = ask_owners(&a, 2).await?;
    let moved: Vec<_> = before.iter().zip(&after).filter(|(old, new)| old != new).collect();
    assert!(!moved.is_empty() && moved.iter().all(|(old, _)| **old == "c"));
    println!("only the {} keys of c have moved", moved.len());

    for node in [a, b, store] {
        node.close().await?;
    }
    Ok(())
}

/// The owner of a key is the member with the highest hash of its name and that key.
fn owner(node: &Node, key: &str) -> Option<Member> {
    web_members(node).into_iter().max_by_key(|it| slot_of(format!("{}/{key}", it.name).as_bytes()))
}

fn web_members(node: &Node) -> Vec<Member> {
    let mut members = node.members();
    members.retain(|it| it.tags.contains(&web_tag()) && it.state.is_some_and(|it| it.is_present()));
    members
}

fn web_tag() -> (String, String) {
    ("role".into(), "web".into())
}

fn options(name: &str) -> Options {
    let listen = Some("127.0.0.1:0".into());
    Options { name: name.into(), listen, data: Data::Memory, shards: 4, ..Options::default() }
}

async fn start_web(name: &'static str, seed: &str) -> Result<Node, Box<dyn Error>> {
    let (join, tags) = (vec![seed.into()], vec![web_tag()]);
    let options = Options { weight: 0, join, tags, hold_requests: true, ..options(name) };
    let node = Node::open(options).await?;
    node.leave_on_close(Duration::from_secs(20));
    node.handle("whose", move |_: Incoming| async move { Ok::<_, HandlerError>(name) })?;
    node.serve();
    Ok(node)
}

/// Asks the owners of 100 keys for their names, once the node sees `count` web members.
async fn ask_owners(node: &Node, count: usize) -> Result<Vec<Bytes>, Box<dyn Error>> {
    let gossip = async {
        while web_members(node).len() != count {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), gossip).await?;
    let mut names = Vec::new();
    for key in (0..100).map(|number| format!("room-{number}")) {
        let owner = owner(node, &key).ok_or("no web member is alive")?;
        names.push(node.request_to(owner.id, Request::new("whose").body(key)).await?.body);
    }
    Ok(names)
}

#[test]
fn runs() -> Result<(), Box<dyn Error>> {
    main()
}
