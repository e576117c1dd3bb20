//! The register: a command is the new word.

pub type Command = String;
pub type Response = ();

#[derive(Default, serde::Serialize, serde::Deserialize)]
pub struct State {
    pub word: String,
}

impl State {
    pub fn apply(&mut self, word: Command) -> Response {
        self.word = word;
    }
}
