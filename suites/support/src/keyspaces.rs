//! Enables authentication on a test cluster, and adds keyspaces through the JSON gateway.
//!
//! Every user that it adds has its name as its password.

use crate::{http, wait};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::time::Duration;
use ureq::Agent;

/// A gateway client for one member, which is normally logged in as root.
pub struct Admin {
    agent: Agent,
    endpoint: String,
    /// The auth token, which is empty until authentication is enabled.
    token: String,
}

impl Admin {
    /// Enables authentication on a new cluster, after it has reached the latest feature level.
    pub fn enable(endpoint: String) -> Result<Self> {
        let mut admin = Self {
            agent: http::agent(),
            endpoint,
            token: String::new(),
        };
        wait::until("the feature level to rise", Duration::from_secs(60), || {
            admin.call("upgrade/raise", &json!({})).is_ok()
        })?;
        admin.add_user("root")?;
        admin.call("auth/user/grant", &json!({"user": "root", "role": "root"}))?;
        admin.call("auth/enable", &json!({}))?;
        admin.token = admin.log_in("root")?;
        Ok(admin)
    }

    /// Logs in as any user, whose calls then have only that user's permissions.
    pub fn logged_in(endpoint: String, user: &str) -> Result<Self> {
        Self::with_password(endpoint, user, user)
    }

    /// Logs in as a user whose password is not its name.
    pub fn with_password(endpoint: String, user: &str, password: &str) -> Result<Self> {
        let mut admin = Self {
            agent: http::agent(),
            endpoint,
            token: String::new(),
        };
        admin.token = admin.authenticate(user, password)?;
        Ok(admin)
    }

    /// Adds a user without roles.
    pub fn add_user(&self, name: &str) -> Result<()> {
        let user = json!({"name": name, "password": name});
        self.call("auth/user/add", &user).map(drop)
    }

    /// Adds a keyspace with these settings, and a user of the same name who is its only client.
    pub fn add_keyspace(&self, name: &str, mut settings: Value) -> Result<()> {
        self.add_user(name)?;
        settings["clients"] = json!([name]);
        let keyspace = json!({"name": name, "settings": settings});
        self.call("keyspace/set", &keyspace).map(drop)
    }

    /// Returns a token of this user.
    pub fn log_in(&self, name: &str) -> Result<String> {
        self.authenticate(name, name)
    }

    fn authenticate(&self, name: &str, password: &str) -> Result<String> {
        let login = json!({"name": name, "password": password});
        let response = self.call("auth/authenticate", &login)?;
        Ok(response["token"].as_str().context("no token")?.to_owned())
    }

    /// Posts to a gateway route, which is given without `/v3/`.
    ///
    /// # Errors
    /// The status is not 200.
    pub fn call(&self, route: &str, body: &Value) -> Result<Value> {
        let url = format!("http://{}/v3/{route}", self.endpoint);
        let mut request = self.agent.post(url);
        if !self.token.is_empty() {
            request = request.header("Authorization", &self.token);
        }
        let mut response = request.send(body.to_string())?;
        let text = response.body_mut().read_to_string()?;
        ensure!(response.status() == 200, "{route}: {text}");
        Ok(serde_json::from_str(&text)?)
    }
}
