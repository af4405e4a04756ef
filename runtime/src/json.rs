//! JSON in values, records, requests and jobs.

use std::any::type_name;

use bytes::Bytes;
use ring_core::ids::Revision;
use ring_core::shard::topic::id::LogId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::error::input::InvalidInput;
use crate::error::operation::Operation;
use crate::key::IntoKey;
use crate::partition::scan::Item;
use crate::partition::{Partition, Value};
use crate::request::{Incoming, Request, Response};
use crate::topic::job::Payload;
use crate::topic::{Claim, Topic};
use crate::transaction::Transaction;

/// A value that is stored or sent as JSON. Needs the feature `json`.
///
/// As the [`Payload`] of a queue, it has the encoding that the Node.js and Python packages use.
/// [`Partition::put_json`], [`Topic::commit_json`] and [`Request::json`] show the methods for
/// values, records and requests. For any other call, convert to and from bytes:
///
/// ```
/// # use libring::*;
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
/// let ids = Json([1, 2]).to_bytes()?;
/// node.partition("carts").put_while_up("ada", ids.clone()).await?;
///
/// let Json(ids): Json<Vec<u32>> = Json::from_bytes(&ids)?;
/// assert_eq!(ids, [1, 2]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Json<T>(pub T);

impl<T: Serialize> Json<T> {
    /// Encodes the value.
    ///
    /// # Errors
    /// [`InvalidInput::Json`] if JSON cannot represent it, as for a map whose keys are tuples.
    pub fn to_bytes(&self) -> Result<Bytes, Error> {
        encode(&self.0, || None)
    }
}

impl<T: DeserializeOwned> Json<T> {
    /// Decodes bytes, such as the body of a record or the value in a change.
    ///
    /// # Errors
    /// [`InvalidInput::Json`] if they are not the JSON of a `T`.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        decode(bytes, || None).map(Self)
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Payload for Json<T> {
    fn encode(self) -> Result<Bytes, InvalidInput> {
        let encoded = serde_json::to_vec(&self.0).map(Bytes::from);
        encoded.map_err(|error| InvalidInput::Payload(error.to_string()))
    }

    fn decode(bytes: Bytes) -> Result<Self, InvalidInput> {
        let decoded = serde_json::from_slice(&bytes).map(Self);
        decoded.map_err(|error| InvalidInput::Payload(error.to_string()))
    }
}

/// Names a type, so that `impl Is<Type: IntoKey<impl Sized>>` can stand for any [`IntoKey`]. A
/// named parameter for its marker would have to be written out in `get_json::<T>`.
pub trait Is {
    type Type;

    fn itself(self) -> Self::Type;
}

impl<T> Is for T {
    type Type = T;

    fn itself(self) -> T {
        self
    }
}

impl Partition {
    /// Like [`Partition::put`], but encodes the value as JSON.
    ///
    /// ```
    /// # use libring::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    /// #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    /// struct User {
    ///     age: u32,
    /// }
    ///
    /// let users = node.partition("users");
    /// users.put_json("ada", &User { age: 36 }).await?;
    /// assert_eq!(users.get_json("ada").await?, Some(User { age: 36 }));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Json::to_bytes`] and [`Partition::put`].
    pub async fn put_json<T: Serialize + ?Sized>(
        &self,
        key: impl Is<Type: IntoKey<impl Sized>>,
        value: &T,
    ) -> Result<Revision, Error> {
        let key = key.itself().into_key();
        let value = encode(value, || locate(Operation::on("key", &key), self.name()))?;
        self.put(key, value).await
    }

    /// Reads a key, and decodes its value from JSON. To get the revision too, use
    /// [`Partition::get`] and [`Value::json`].
    ///
    /// # Errors
    /// Those of [`Partition::get`] and [`Value::json`].
    pub async fn get_json<T: DeserializeOwned>(
        &self,
        key: impl Is<Type: IntoKey<impl Sized>>,
    ) -> Result<Option<T>, Error> {
        let key = key.itself().into_key();
        let name = Operation::on("key", &key);
        let found = self.get(key).await?;
        found.map(|found| decode(&found.value, || locate(name, self.name()))).transpose()
    }
}

impl Transaction {
    /// Like [`Transaction::put`], but encodes the value as JSON.
    ///
    /// ```
    /// # use libring::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    /// node.transact(async |t| {
    ///     let mut cart: Vec<String> = t.get_json("carts", "ada").await?.unwrap_or_default();
    ///     cart.push("fig".into());
    ///     t.put_json("carts", "ada", &cart)
    /// })
    /// .await?;
    /// assert_eq!(node.partition("carts").get_json("ada").await?, Some(["fig".to_owned()]));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Json::to_bytes`]. The key is then not written.
    pub fn put_json<T: Serialize + ?Sized>(
        &self,
        partition: &str,
        key: impl Is<Type: IntoKey<impl Sized>>,
        value: &T,
    ) -> Result<(), Error> {
        let key = key.itself().into_key();
        let value = encode(value, || locate(Operation::on("key", &key), partition))?;
        self.put(partition, key, value);
        Ok(())
    }

    /// Like [`Transaction::get`], but decodes the value from JSON.
    ///
    /// # Errors
    /// Those of [`Transaction::get`] and [`Value::json`].
    pub async fn get_json<T: DeserializeOwned>(
        &self,
        partition: &str,
        key: impl Is<Type: IntoKey<impl Sized>>,
    ) -> Result<Option<T>, Error> {
        let key = key.itself().into_key();
        let name = Operation::on("key", &key);
        let found = self.get(partition, key).await?;
        found.map(|value| decode(&value, || locate(name, partition))).transpose()
    }
}

impl Value {
    /// Decodes the value from JSON.
    ///
    /// # Errors
    /// [`InvalidInput::Json`] if it is not the JSON of a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        decode(&self.value, || None)
    }
}

impl Item {
    /// Decodes the value from JSON.
    ///
    /// # Errors
    /// [`InvalidInput::Json`] if it is not the JSON of a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        decode(&self.value, || Some(Operation::on("key", &self.key).to_string()))
    }
}

impl Topic {
    /// Like [`Topic::commit`], but encodes the body as JSON. [`Claim::json`] and
    /// [`Json::from_bytes`] decode it.
    ///
    /// ```
    /// # use libring::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    /// let readings = node.topic("readings");
    /// readings.commit_json(&("attic", 21)).await?;
    ///
    /// let claim = readings.subscribe(Offset::All, 10).await?.next().await?;
    /// assert_eq!(claim.json::<(String, i32)>()?, [("attic".to_owned(), 21)]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Json::to_bytes`] and [`Topic::commit`].
    pub async fn commit_json<T: Serialize + ?Sized>(&self, body: &T) -> Result<LogId, Error> {
        self.commit(Json(body).to_bytes()?).await
    }
}

impl Claim {
    /// Decodes the body of each record from JSON.
    ///
    /// # Errors
    /// [`InvalidInput::Json`] if a body is not the JSON of a `T`. The claim stays open.
    pub fn json<T: DeserializeOwned>(&self) -> Result<Vec<T>, Error> {
        let records = self.records().iter();
        records
            .map(|record| decode(&record.body, || Some(format!("record {}", record.id))))
            .collect()
    }
}

impl Request {
    /// Sets the body to the JSON of a value.
    ///
    /// ```
    /// # use libring::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    /// node.handle("sum", async |request: Incoming| {
    ///     let terms: Vec<u32> = request.json()?;
    ///     Ok(Json(terms.iter().sum::<u32>()).to_bytes()?)
    /// })?;
    ///
    /// let response = node.request("key", Request::new("sum").json(&[1, 2, 3])?).await?;
    /// assert_eq!(response.json::<u32>()?, 6);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Json::to_bytes`].
    pub fn json<T: Serialize + ?Sized>(self, body: &T) -> Result<Self, Error> {
        Ok(self.body(Json(body).to_bytes()?))
    }
}

impl Incoming {
    /// Decodes the body from JSON.
    ///
    /// # Errors
    /// [`InvalidInput::Json`] if it is not the JSON of a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        decode(self.body(), || None)
    }
}

impl Response {
    /// Decodes the body from JSON.
    ///
    /// # Errors
    /// [`InvalidInput::Json`] if it is not the JSON of a `T`. The request was still handled.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        decode(&self.body, || None)
    }
}

fn encode<T: Serialize + ?Sized>(
    value: &T,
    location: impl FnOnce() -> Option<String>,
) -> Result<Bytes, Error> {
    serde_json::to_vec(value).map(Bytes::from).map_err(|error| invalid::<T>(&error, location()))
}

fn decode<T: DeserializeOwned>(
    bytes: &[u8],
    location: impl FnOnce() -> Option<String>,
) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(|error| invalid::<T>(&error, location()))
}

/// `key` is an [`Operation`], which keeps a name without an allocation.
fn locate(key: Operation, partition: &str) -> Option<String> {
    Some(format!("{key} {}", Operation::on("in", partition)))
}

fn invalid<T: ?Sized>(error: &serde_json::Error, location: Option<String>) -> Error {
    InvalidInput::Json { type_name: type_name::<T>(), problem: error.to_string(), location }.into()
}
