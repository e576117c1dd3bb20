//! A client of HTTP/1.1 that shows the framing, and sends what libraries do not.

use raftwire::tls::Tls;
use raftwire::transport::{BoxSocket, Dial, SocketOptions, TcpDial};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// The head of a response, in lower case.
#[derive(Debug)]
pub(crate) struct Head(pub(crate) String);

impl Head {
    pub(crate) fn status(&self) -> u16 {
        self.0[9..12].parse().unwrap()
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

pub(crate) struct Raw(pub(crate) BufReader<BoxSocket>);

impl Raw {
    pub(crate) async fn connect(address: &str, tls: Option<&Tls>) -> Self {
        let url = format!("http{}://{address}", if tls.is_some() { "s" } else { "" });
        let mut options = SocketOptions::default();
        options.user_timeout = None;
        let dial = TcpDial::new(options, Duration::from_secs(60)).with_tls(tls.cloned());
        Self(BufReader::new(dial.dial(&url.parse().unwrap()).await.unwrap()))
    }

    pub(crate) async fn write(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    /// Sends the head of a request such as `POST /v3/watch`. Each of the `fields` ends with a line break.
    pub(crate) async fn begin(&mut self, line: &str, length: usize, fields: &str) {
        let form = "Content-Type: application/x-www-form-urlencoded";
        let length = format!("Content-Length: {length}");
        self.write(&format!(
            "{line} HTTP/1.1\r\nHost: localhost\r\n{form}\r\n{length}\r\n{fields}\r\n"
        ))
        .await;
    }

    /// Sends a head, and waits until the member reads the body.
    pub(crate) async fn begin_and_wait(&mut self, line: &str, length: usize) {
        self.begin(line, length, "Expect: 100-continue\r\n").await;
        assert_eq!(self.head().await.status(), 100, "{line}");
    }

    /// Sends a whole request, and returns the head of the response.
    pub(crate) async fn send(&mut self, line: &str, body: &str) -> Head {
        self.begin(line, body.len(), "").await;
        self.write(body).await;
        self.head().await
    }

    pub(crate) async fn head(&mut self) -> Head {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.0.read_line(&mut head).await.unwrap() > 0, "the connection ends: {head}");
        }
        Head(head.to_lowercase())
    }

    /// Returns the next chunk, or `None` after the last one.
    pub(crate) async fn chunk(&mut self) -> Option<String> {
        let mut line = String::new();
        self.0.read_line(&mut line).await.unwrap();
        let len = usize::from_str_radix(line.trim_end(), 16).unwrap();
        let mut chunk = self.text(len + 2).await;
        assert_eq!(chunk.split_off(len), "\r\n");
        (len > 0).then_some(chunk)
    }

    /// Returns the whole body of a response.
    pub(crate) async fn body(&mut self, head: &Head) -> String {
        if let Some(length) = head.field("content-length") {
            return self.text(length.parse().unwrap()).await;
        }
        let mut body = String::new();
        while let Some(chunk) = self.chunk().await {
            body += &chunk;
        }
        body
    }

    /// Sends a request that must succeed, and returns the body of the response.
    pub(crate) async fn ask(&mut self, line: &str, body: &str) -> String {
        let head = self.send(line, body).await;
        let body = self.body(&head).await;
        assert!(head.status() / 100 == 2, "{line}: {head:?} {body}");
        body
    }

    /// Waits until the member has closed the connection.
    pub(crate) async fn closed(&mut self) {
        assert_eq!(self.0.read(&mut [0]).await.unwrap(), 0);
    }

    async fn text(&mut self, len: usize) -> String {
        let mut bytes = vec![0; len];
        self.0.read_exact(&mut bytes).await.unwrap();
        String::from_utf8(bytes).unwrap()
    }
}
