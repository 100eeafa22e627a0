//! Authenticates the user in `--user`, and attaches the token to every request.

use clap::Args;
use quorate_api::client as api;
use quorate_api::etcdserverpb::AuthenticateRequest;
use std::sync::{Arc, Mutex, PoisonError};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status, transport};

use crate::failure::Failure;

/// A connection whose calls carry the token, if there is one.
pub type Channel = InterceptedService<transport::Channel, Token>;

#[derive(Args, Clone, Debug)]
pub struct LoginArgs {
    /// The user to authenticate as. The password can also be set in QUORATE_PASSWORD.
    #[arg(
        long = "user",
        global = true,
        value_name = "NAME[:PASSWORD]",
        env = "QUORATE_USER",
        hide_env_values = true
    )]
    pub login: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Token(Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

#[derive(Clone, Debug)]
pub struct Login {
    request: Option<AuthenticateRequest>,
    token: Arc<Mutex<Token>>,
}

impl Login {
    pub fn new(args: &LoginArgs) -> Result<Self, Failure> {
        let request = args.login.as_deref().map(|user| {
            let given = user
                .split_once(':')
                .map(|(name, password)| (name, password.to_owned()));
            let given = given.or_else(|| Some((user, std::env::var("QUORATE_PASSWORD").ok()?)));
            let (name, password) = given.ok_or_else(|| {
                Failure::usage(format!(
                    "no password was given for user {user}. Set QUORATE_PASSWORD, or use --user \
                     NAME:PASSWORD."
                ))
            })?;
            Ok::<_, Failure>(AuthenticateRequest {
                name: name.to_owned(),
                password,
            })
        });
        Ok(Self {
            request: request.transpose()?,
            token: Arc::default(),
        })
    }

    /// Returns a channel that sends the auth token. Logs in first if there is a user and no token
    /// yet.
    pub async fn on(&self, channel: transport::Channel) -> Result<Channel, Status> {
        let mut token = self
            .token
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        if let (None, Some(request)) = (&token.0, &self.request) {
            let mut stub = api::auth(channel.clone());
            let mut answer = stub.authenticate(request.clone()).await;
            // `QUORATE_PASSWORD=$(cat FILE)` keeps the BOM and the CR that `user add` has dropped.
            if answer
                .as_ref()
                .is_err_and(|it| it.code() == tonic::Code::InvalidArgument)
                && let Ok(password) = crate::password::parse(request.password.as_bytes())
                && password != request.password
                && !request.password.contains('\n')
            {
                let name = request.name.clone();
                answer = stub
                    .authenticate(AuthenticateRequest { name, password })
                    .await;
            }
            match answer {
                Ok(answer) => token.0 = answer.get_ref().token.parse().ok(),
                Err(status) if status.message().ends_with("authentication is not enabled") => {}
                // etcd returns this error with the status code of an outage, but it is a rejection.
                Err(status) if status.message().ends_with("for no password user") => {
                    return Err(Status::invalid_argument(status.message()));
                }
                Err(status) => return Err(status),
            }
            self.keep(token.clone());
        }
        Ok(InterceptedService::new(channel, token))
    }

    /// Returns the same user without a token, for another cluster.
    pub fn anew(&self) -> Self {
        Self {
            request: self.request.clone(),
            token: Arc::default(),
        }
    }

    /// Discards the token, so that the next call logs in again.
    pub fn forget(&self) {
        self.keep(Token(None));
    }

    fn keep(&self, token: Token) {
        *self.token.lock().unwrap_or_else(PoisonError::into_inner) = token;
    }
}
