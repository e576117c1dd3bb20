//! The settings for compactions and for checks of the data.

use clap::Args;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct UpkeepConfig {
    /// Features of etcd to turn on or off. The member has none of them, and warns about each
    #[arg(long, value_name = "NAME=BOOL,...", value_delimiter = ',')]
    pub(crate) feature_gates: Vec<String>,
}

impl UpkeepConfig {
    /// Returns a line for each setting without effect.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let gates = self.feature_gates.iter().filter(|gate| !gate.is_empty());
        gates
            .map(|gate| {
                format!("ignored {gate} in --feature-gates: this member has no feature gates")
            })
            .collect()
    }

    /// Returns the default settings, with these feature gates.
    pub(crate) fn with_gates(self, feature_gates: Vec<String>) -> Self {
        Self { feature_gates }
    }
}
