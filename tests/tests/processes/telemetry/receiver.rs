//! An HTTP server on loopback that records the requests it receives.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use muster_tests::eventually;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use super::LONG;

#[derive(Clone, Copy, Debug)]
pub enum Behavior {
    /// The test's HTTP server responds with this status code. The body of an error repeats the request's path.
    Respond(u16),
    /// Responds with exactly this text.
    Raw(&'static str),
    /// Closes the connection without a response.
    Close,
    /// Never responds.
    Hang,
}

#[derive(Clone, Debug)]
pub struct Request {
    pub path: String,
    pub headers: BTreeMap<String, String>,
    pub body: String,
    pub received_at: Instant,
}

impl Request {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

type State = Arc<Mutex<(Behavior, Vec<Request>)>>;

pub struct Receiver {
    pub url: String,
    state: State,
    task: JoinHandle<()>,
}

impl Receiver {
    pub async fn start(behavior: Behavior) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new((behavior, Vec::new())));
        let shared = state.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, shared.clone()));
            }
        });
        Self { url, state, task }
    }

    /// Changes how the server responds to later requests, and clears the recorded requests.
    pub fn reset(&self, behavior: Behavior) {
        *self.state.lock().unwrap() = (behavior, Vec::new());
    }

    pub fn requests(&self) -> Vec<Request> {
        self.state.lock().unwrap().1.clone()
    }

    /// Waits until at least `count` requests have arrived.
    pub async fn wait_for(&self, count: usize) -> Vec<Request> {
        let arrived = || async { Some(self.requests()).filter(|requests| requests.len() >= count) };
        eventually("the requests arrive", LONG, arrived).await
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(stream: TcpStream, state: State) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    let Some(first) = lines.next_line().await? else {
        return Ok(());
    };
    let path = first.split(' ').nth(1).unwrap().to_owned();
    let mut headers = BTreeMap::new();
    while let Some((name, value)) = lines.next_line().await?.unwrap_or_default().split_once(": ") {
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    let mut stream = lines.into_inner();
    let length = headers.get("content-length").map_or(0, |text| text.parse().unwrap());
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    let error = format!("Cannot POST {path}");
    let behavior = {
        let (mut state, body) = (state.lock().unwrap(), String::from_utf8(body).unwrap());
        state.1.push(Request {
            path,
            headers,
            body,
            received_at: Instant::now(),
        });
        state.0
    };
    match behavior {
        Behavior::Respond(status) => {
            let body = if status == 200 { "{}" } else { &error };
            let head = format!(
                "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {}",
                body.len()
            );
            stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await
        }
        Behavior::Raw(response) => stream.write_all(response.as_bytes()).await,
        Behavior::Close => Ok(()),
        Behavior::Hang => std::future::pending().await,
    }
}
