//! The error of all formats. It never has a value of the application.
//!
//! Its text goes to other nodes and into logs. So it has only names that the program on this node declares.
//! An unknown name is left out too: the bytes do not tell a new variant from a string, or a new field from the key of a map.

use super::traits::BoxError;
use std::any::type_name;
use std::fmt::{self, Display};

/// The cause, and the names that lead to its place. The innermost name comes first.
#[derive(Debug, PartialEq)]
pub(crate) struct FormatError(Box<(String, Vec<&'static str>)>);

impl FormatError {
    #[cold]
    pub(crate) fn new(cause: impl Display) -> Self {
        Self(Box::new((cause.to_string(), Vec::new())))
    }

    /// Adds the field, the variant or the type that contains the place.
    #[cold]
    pub(super) fn within(mut self, names: impl IntoIterator<Item = &'static str>) -> Self {
        self.0.1.extend(names);
        self
    }

    /// Replaces the error of an application's own format, which may quote the value.
    #[cold]
    pub(super) fn of_format<F, T>(error: BoxError) -> BoxError {
        if error.is::<Self>()
            || error.is::<std::str::Utf8Error>()
            || error.is::<std::num::ParseIntError>()
        {
            return error;
        }
        let cause = format_args!("the format {} refuses it", type_name::<F>());
        Self::new(cause).within([type_name::<T>()]).into()
    }
}

impl Display for FormatError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cause, place) = &*self.0;
        f.write_str(cause)?;
        let mut names = place.iter().rev();
        let Some(first) = names.next() else { return Ok(()) };
        write!(f, " (in {first}")?;
        names.try_for_each(|name| write!(f, ".{name}"))?;
        f.write_str(")")
    }
}

impl std::error::Error for FormatError {}

#[cfg(feature = "serde")]
mod for_serde {
    use super::*;
    use serde::de::{Expected, Unexpected};

    /// Returns whether serde has written the text, from names only.
    fn is_of_serde(text: &str) -> bool {
        let name = text.strip_prefix("data did not match any variant of untagged enum ");
        name.is_some_and(|name| name.chars().all(|it| it.is_alphanumeric() || it == '_'))
            || matches!(text, "u128 is not supported" | "i128 is not supported")
    }

    fn kind(value: Unexpected<'_>) -> &'static str {
        match value {
            Unexpected::Bool(_) => "a boolean",
            Unexpected::Unsigned(_) | Unexpected::Signed(_) => "an integer",
            Unexpected::Float(_) => "a float",
            Unexpected::Char(_) | Unexpected::Str(_) => "a string",
            Unexpected::Bytes(_) => "bytes",
            Unexpected::Unit => "a unit",
            Unexpected::Option => "an option",
            Unexpected::Seq => "a list",
            Unexpected::Map => "a map",
            _ => "a value",
        }
    }

    impl serde::ser::Error for FormatError {
        fn custom<T: Display>(_: T) -> Self {
            Self::new(format_args!("its Serialize fails with a {}", type_name::<T>()))
        }
    }

    impl serde::de::Error for FormatError {
        fn custom<T: Display>(text: T) -> Self {
            match text.to_string() {
                text if is_of_serde(&text) => Self::new(text),
                _ => Self::new(format_args!("its Deserialize fails with a {}", type_name::<T>())),
            }
        }

        fn invalid_type(value: Unexpected<'_>, expected: &dyn Expected) -> Self {
            Self::new(format_args!("invalid type: {}, expected {expected}", kind(value)))
        }

        fn invalid_value(value: Unexpected<'_>, expected: &dyn Expected) -> Self {
            Self::new(format_args!("invalid value: {}, expected {expected}", kind(value)))
        }

        fn invalid_length(len: usize, expected: &dyn Expected) -> Self {
            Self::new(format_args!("invalid length {len}, expected {expected}"))
        }

        fn unknown_variant(_: &str, known: &'static [&'static str]) -> Self {
            Self::new(format_args!("unknown variant, expected one of {}", known.join(", ")))
        }

        fn unknown_field(_: &str, known: &'static [&'static str]) -> Self {
            Self::new(format_args!("unknown field, expected one of {}", known.join(", ")))
        }

        fn missing_field(name: &'static str) -> Self {
            Self::new(format_args!("missing field `{name}`"))
        }

        fn duplicate_field(name: &'static str) -> Self {
            Self::new(format_args!("duplicate field `{name}`"))
        }
    }
}
