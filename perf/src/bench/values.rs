//! The bytes of the values that clients put. Only compression depends on them.

use fastrand::Rng;

/// The pods belong to this many deployments. With few, a compressor would find each one in its window.
const DEPLOYMENTS: u64 = 1000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Values {
    /// The same random bytes in each put
    #[default]
    Repeated,
    /// New random bytes in each put, which no compression shrinks
    Random,
    /// Text like that of Kubernetes' pods, with new names and ids in each put
    Pods,
}

impl Values {
    /// Returns what these values add to the name of a load.
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::Repeated => "",
            Self::Random => ", random values",
            Self::Pods => ", pods",
        }
    }

    /// Overwrites `value` with the bytes of one version of one key. A repeated value stays as it is.
    pub(crate) fn vary(self, value: &mut [u8], key: usize, version: u64) {
        let mut rng = Rng::with_seed((key as u64) << 32 ^ version);
        match self {
            Self::Repeated => {}
            Self::Random => rng.fill(value),
            Self::Pods => value.copy_from_slice(&pod(&mut rng, value.len())),
        }
    }
}

/// Returns a pod with as many containers as fill `length` bytes.
fn pod(own: &mut Rng, length: usize) -> Vec<u8> {
    let deployment = &mut Rng::with_seed(own.u64(..DEPLOYMENTS));
    let word = |rng: &mut Rng| (0..8).map(|_| rng.lowercase()).collect::<String>();
    let id = |rng: &mut Rng| format!("{:032x}", rng.u128(..));
    let (app, namespace, owner) = (word(deployment), word(deployment), id(deployment));
    let (name, node, uid, time) = (word(own), word(own), id(own), own.u32(..));
    let mut text = format!(
        "metadata:{{name:{app}-{name},generateName:{app}-,namespace:{namespace},uid:{uid},\
         creationTimestamp:{time},labels:{{app.kubernetes.io/name:{app}}},ownerReferences:[{{\
         apiVersion:apps/v1,kind:ReplicaSet,name:{app},uid:{owner},controller:true}}]}},\
         nodeName:{node},restartPolicy:Always,dnsPolicy:ClusterFirst,schedulerName:default-scheduler"
    );
    while text.len() < length {
        let (name, image) = (word(deployment), id(deployment) + &id(deployment));
        let (container, time) = (id(own) + &id(own), own.u32(..));
        text += &format!(
            ",container:{{name:{name},image:{namespace}/{name},imageID:sha256:{image},\
             containerID:containerd://{container},startedAt:{time},ready:true,restartCount:0,\
             imagePullPolicy:IfNotPresent,terminationMessagePath:/dev/termination-log,\
             mountPath:/var/run/secrets/kubernetes.io/serviceaccount}}"
        );
        for list in ["env", "ports", "volumeMounts", "conditions"] {
            for (name, value) in (0..2).map(|_| (word(deployment), word(deployment))) {
                text += &format!(
                    r#",{list}:{{name:{name},value:{value}}},"f:{list}":{{"k:{{\"name\":\"{name}\"}}":{{".":{{}},"f:name":{{}},"f:value":{{}}}}}}"#
                );
            }
        }
    }
    text.truncate(length);
    text.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_follows_from_its_key_and_its_version() {
        let value = |values: Values, key, version| {
            let mut value = [7; 5000];
            values.vary(&mut value, key, version);
            value
        };
        assert_eq!(value(Values::Repeated, 1, 2), [7; 5000]);
        for values in [Values::Random, Values::Pods] {
            assert_eq!(value(values, 1, 2), value(values, 1, 2));
            assert_ne!(value(values, 1, 2), value(values, 1, 3));
            assert_ne!(value(values, 1, 2), value(values, 2, 2));
            values.vary(&mut [], 1, 2);
        }
    }
}
