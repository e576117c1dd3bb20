//! A codec of tonic for any message.

use crate::BoxError;
use bytes::{Buf, BufMut, Bytes};
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// A stream writes the messages that wait together, up to this size.
const BATCH_BYTES: usize = 64 << 10;

/// Encodes and decodes the messages of a call.
pub trait Coding: 'static {
    type Message: Send + Sync + 'static;

    const BUFFER_BYTES: usize = BATCH_BYTES;

    fn put(message: &Self::Message, out: &mut EncodeBuf<'_>) -> Result<(), BoxError>;

    fn get(bytes: Bytes) -> Result<Self::Message, BoxError>;
}

/// The coding of unary calls, whose messages are encoded already.
pub(super) struct Raw;

impl Coding for Raw {
    type Message = Bytes;

    /// tonic's default. Each unary call allocates new buffers, so the large size of the streams would slow it down.
    const BUFFER_BYTES: usize = 8 << 10;

    fn put(message: &Bytes, out: &mut EncodeBuf<'_>) -> Result<(), BoxError> {
        out.put_slice(message);
        Ok(())
    }

    fn get(bytes: Bytes) -> Result<Bytes, BoxError> {
        Ok(bytes)
    }
}

pub(super) struct Messages<C>(PhantomData<fn(C)>);

impl<C> Messages<C> {
    pub(super) const NEW: Self = Self(PhantomData);
}

impl<C: Coding> Codec for Messages<C> {
    type Encode = C::Message;
    type Decode = C::Message;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::NEW
    }

    fn decoder(&mut self) -> Self {
        Self::NEW
    }
}

impl<C: Coding> Encoder for Messages<C> {
    type Item = C::Message;
    type Error = Status;

    fn encode(&mut self, message: C::Message, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        C::put(&message, out).map_err(Status::from_error)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(C::BUFFER_BYTES, BATCH_BYTES)
    }
}

impl<C: Coding> Decoder for Messages<C> {
    type Item = C::Message;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<C::Message>, Status> {
        C::get(input.copy_to_bytes(input.remaining())).map(Some).map_err(Status::from_error)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(C::BUFFER_BYTES, BATCH_BYTES)
    }
}
