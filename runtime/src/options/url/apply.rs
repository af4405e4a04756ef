//! Converts the settings of a URL to [`Options`].

use std::time::Duration;

use ring_core::ConfigError;
use ring_core::config::{Detector, Limit};

use super::{NodeUrl, Setting, Value};
use crate::options::units::TIME_MAX;
use crate::options::{Data, Options};
use crate::security::{Keys, Secret};

impl Options {
    /// The options that a `libring://` URL sets. It reads the directory that `keys` names.
    ///
    /// A URL with a directory opens a [shared](Options::shared) member, and one with addresses
    /// opens a client. The query takes further options, with times in seconds.
    ///
    /// ```
    /// let url = "libring://10.0.0.1:4701?cluster=shop&timeout=2.5";
    /// let options = libring::Options::from_url(url)?;
    /// assert!(options.client && options.join == ["10.0.0.1:4701"]);
    /// assert_eq!(options.deadline.as_millis(), 2500);
    /// # Ok::<(), libring::errors::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// The URL is malformed, a value is out of range, or the keys cannot be read. No message has a
    /// secret. [`Node::open`](crate::Node::open) makes further checks.
    pub fn from_url(url: &str) -> Result<Self, ConfigError> {
        NodeUrl::parse(url)?.apply(Self::default())
    }
}

impl NodeUrl {
    /// Replaces the options that this URL sets. `log_level` has no effect in Rust.
    ///
    /// # Errors
    /// As for [`Options::from_url`].
    pub fn apply(&self, mut options: Options) -> Result<Options, ConfigError> {
        let is_memory = self.is_on("memory");
        if is_memory && self.directory().is_some() {
            return Err(wrong("memory", "conflicts with the URL's directory: remove one of them"));
        }
        if self.directory().is_none() && !is_memory && self.addresses().is_empty() {
            return Err(wrong("url", &format!("it names no node; expected {}", super::FORMS)));
        }
        // A limit by name overrides `max_inflight`.
        let (entries, others): (Vec<_>, Vec<_>) =
            self.settings.iter().partition(|setting| setting.entry.is_some());
        for setting in others.into_iter().chain(entries) {
            setting.apply(&mut options)?;
        }
        if self.get("probe_interval").is_some() || self.get("probe_timeout").is_some() {
            let Detector { probe_interval, probe_timeout, .. } = options.detector;
            let is_given = self.get("probe_timeout").is_some();
            let paced = Detector::paced(probe_interval, is_given.then_some(probe_timeout));
            let Detector { sync_interval, suspicion_min, suspicion_max, .. } = options.detector;
            options.detector = Detector { sync_interval, suspicion_min, suspicion_max, ..paced };
        }
        options.client |= self.directory().is_none() && !is_memory;
        options.secret = self.secret()?.or(options.secret);
        Ok(options)
    }

    /// The secret, together with the accepted one.
    ///
    /// # Errors
    /// [`Secret::new`] rejects one of them.
    pub fn secret(&self) -> Result<Option<Secret>, ConfigError> {
        let Some(Value::Text(main)) = self.get("secret") else { return Ok(None) };
        let main = Secret::new(main)?;
        let Some(other) = self.text("accept_secret") else { return Ok(Some(main)) };
        let other = Secret::new(other).map_err(|error| wrong("accept_secret", &error.problem))?;
        Ok(Some(main.accepting(other)))
    }

    /// The addresses of members: those of the place or of `join`, and those of `members`.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let of = |setting: &Setting| match (setting.option, &setting.value) {
            ("join", Value::List(addresses)) => addresses.clone(),
            ("members", Value::Text(address)) => vec![address.clone()],
            _ => Vec::new(),
        };
        self.settings.iter().flat_map(of).collect()
    }

    /// Whether the URL turns a switch on.
    #[must_use]
    pub fn is_on(&self, option: &str) -> bool {
        self.get(option) == Some(&Value::Switch(true))
    }
}

impl Setting {
    /// The limit that this setting names, and its value in the limit's unit.
    #[must_use]
    pub fn limit(&self) -> Option<(&'static Limit, u64)> {
        let limit = Limit::named(self.entry.as_deref().filter(|_| self.option == "limits")?)?;
        match self.value {
            Value::Count(count) => Some((limit, count)),
            Value::Seconds(seconds) => {
                let time = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
                Some((limit, u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)))
            }
            Value::Text(_) | Value::Switch(_) | Value::List(_) => None,
        }
    }

    /// Sets this one option, unless it is a secret.
    ///
    /// # Errors
    /// The value is out of range, or the keys cannot be read.
    pub fn apply(&self, options: &mut Options) -> Result<(), ConfigError> {
        if let Some((limit, value)) = self.limit() {
            return limit.set(&mut options.limits, &mut options.timers, value);
        }
        match &self.value {
            Value::Text(text) => self.set_text(options, text.clone())?,
            Value::Switch(is_on) => self.set_switch(options, *is_on),
            Value::Count(count) => self.set_count(options, *count)?,
            Value::Seconds(seconds) => {
                let time = Duration::try_from_secs_f64(*seconds).ok().filter(|it| *it <= TIME_MAX);
                self.set_time(options, time.ok_or_else(|| self.out_of_range())?)?;
            }
            Value::List(addresses) => options.join.clone_from(addresses),
        }
        Ok(())
    }

    fn set_text(&self, options: &mut Options, text: String) -> Result<(), ConfigError> {
        match (self.option, self.entry.clone()) {
            ("members", Some(name)) => options.members.push((name, text)),
            ("tags", Some(name)) => options.tags.push((name, text)),
            // As in C, empty text selects the default.
            _ if text.is_empty() => {}
            ("advertise", _) => options.advertise = Some(text),
            ("cluster", _) => options.cluster = text,
            ("data", _) => options.data = Data::Dir(text.into()),
            ("keys", _) => {
                let keys = Keys::read(&text).map_err(|error| wrong("keys", &error.to_string()))?;
                options.keys = Some(keys);
            }
            ("listen", _) => options.listen = Some(text),
            ("metrics", _) => options.metrics = Some(text),
            ("name", _) => options.name = text,
            ("zone", _) => options.zone = Some(text),
            _ => {}
        }
        Ok(())
    }

    fn set_switch(&self, options: &mut Options, is_on: bool) {
        match self.option {
            "client" => options.client = is_on,
            "gossip" => options.gossip = is_on,
            "hold_requests" => options.hold_requests = is_on,
            "insecure" => options.insecure = is_on,
            "memory" if is_on => options.data = Data::Memory,
            "replace_if_damaged" => options.replace_if_damaged = Some(is_on),
            "shared" => options.shared = is_on,
            "single_connection" => options.single_connection = is_on,
            _ => {}
        }
    }

    fn set_count(&self, options: &mut Options, count: u64) -> Result<(), ConfigError> {
        match self.option {
            "expect" => options.expect = Some(self.narrow(count)?),
            "max_inflight" => {
                options.limits.calls = self.narrow(count)?;
                options.limits.requests = options.limits.calls;
            }
            "replication" => options.replication = self.narrow(count)?,
            "shards" => options.shards = self.narrow(count)?,
            "suspicion_max" => options.detector.suspicion_max = self.narrow(count)?,
            "suspicion_min" => options.detector.suspicion_min = self.narrow(count)?,
            "weight" => options.weight = self.narrow(count)?,
            _ => {}
        }
        Ok(())
    }

    fn set_time(&self, options: &mut Options, time: Duration) -> Result<(), ConfigError> {
        match self.option {
            "election_timeout" => options.timers.set_election_timeout(time)?,
            "leave_on_close" => options.leave_on_close = Some(time),
            "open_timeout" => options.open_timeout = Some(time),
            "probe_interval" => options.detector.probe_interval = time,
            "probe_timeout" => options.detector.probe_timeout = time,
            "replace_after" => options.timers.replace_after = time,
            "sync_interval" => options.detector.sync_interval = time,
            "timeout" => options.deadline = time,
            _ => {}
        }
        Ok(())
    }

    fn narrow<T: TryFrom<u64>>(&self, count: u64) -> Result<T, ConfigError> {
        T::try_from(count).map_err(|_| self.out_of_range())
    }

    fn out_of_range(&self) -> ConfigError {
        wrong(self.option, "the value in the URL is too large")
    }
}

fn wrong(field: &'static str, problem: &str) -> ConfigError {
    ConfigError { field, problem: problem.into() }
}
