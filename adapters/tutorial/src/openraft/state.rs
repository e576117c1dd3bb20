//! The state of the register. It holds one word, and each command replaces that word.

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
