//! Discarding a value whose drop undoes its call causes a warning. The compiler runs this test.
#![deny(unfulfilled_lint_expectations)]

use libring::{Error, Node, Offset, Request};

#[expect(unused_must_use, reason = "the warning under test")]
async fn _lock(node: &Node) -> Result<(), Error> {
    node.lock("l").exclusive().await?;
    Ok(())
}

#[expect(unused_must_use, reason = "the warning under test")]
async fn _election(node: &Node) -> Result<(), Error> {
    node.election("e").elect("v").await?;
    Ok(())
}

#[expect(unused_must_use, reason = "the warning under test")]
async fn _call(node: &Node) -> Result<(), Error> {
    node.call("k", Request::new("r"))?;
    Ok(())
}

#[expect(unused_must_use, reason = "the warning under test")]
async fn _subscription(node: &Node) -> Result<(), Error> {
    node.topic("t").subscribe(Offset::All, 1).await?;
    Ok(())
}
