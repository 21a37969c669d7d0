//! Unidirectional streams (RFC 9114 §6.2): the control stream of each side, and the client's QPACK streams.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quinn::SendStream;

use super::connection::Connection;
use super::error::{
    CLOSED_CRITICAL_STREAM, Error, FRAME_ERROR, ID_ERROR, MISSING_SETTINGS, QPACK_DECODER_STREAM_ERROR,
    QPACK_ENCODER_STREAM_ERROR, SETTINGS_ERROR, STREAM_CREATION_ERROR,
};
use super::frame::{self, CANCEL_PUSH, GOAWAY, MAX_PUSH_ID, PRIORITY_UPDATE, Reader, SETTINGS, TRUNCATED, UNEXPECTED};
use crate::server::multiplexed::{Priority, Signal, UPDATE_BYTES_MAX};

const CONTROL_STREAM: u64 = 0x0;
const PUSH_STREAM: u64 = 0x1;
const QPACK_ENCODER_STREAM: u64 = 0x2;
const QPACK_DECODER_STREAM: u64 = 0x3;

const SETTINGS_MAX_FIELD_SECTION_SIZE: u64 = 0x6;
const SETTINGS_ENABLE_CONNECT_PROTOCOL: u64 = 0x8;

/// The only encoder instruction that is valid without a dynamic table: set its capacity to zero.
const SET_CAPACITY_ZERO: u8 = 0x20;

/// Roo's control stream. It must stay open until the connection is closed.
pub(super) struct ControlStream(SendStream);

impl ControlStream {
    /// Opens it and sends the settings. `None` if the connection has ended.
    pub(super) async fn open(connection: &Connection) -> Option<ControlStream> {
        let mut settings = Vec::new();
        let section_bytes = (connection.section_bytes_max as u64).min(u32::MAX.into());
        for integer in [SETTINGS_MAX_FIELD_SECTION_SIZE, section_bytes, SETTINGS_ENABLE_CONNECT_PROTOCOL, 1] {
            frame::write_varint(&mut settings, integer);
        }
        let mut out = vec![CONTROL_STREAM as u8];
        frame::write_frame(&mut out, SETTINGS, &settings);
        let mut stream = connection.quic.open_uni().await.ok()?;
        stream.set_priority(1).ok()?;
        stream.write_all(&out).await.ok()?;
        Some(ControlStream(stream))
    }

    /// Tells the client that requests from this stream id on are not served.
    pub(super) async fn go_away(&mut self, connection: &Connection, id: u64) {
        let (mut payload, mut out) = (Vec::new(), Vec::new());
        frame::write_varint(&mut payload, id);
        frame::write_frame(&mut out, GOAWAY, &payload);

        // Responses may keep the send window full.
        let mut write = pin!(self.0.write_all(&out));
        // Fails only if the client has stopped the stream or left.
        let _ = poll_fn(|context| connection.send_window.bypass(|| write.as_mut().poll(context))).await;
    }
}

/// Reads the client's unidirectional streams until one of them is invalid or the connection ends.
pub(super) async fn read_streams(connection: &Rc<Connection>) -> Error {
    let seen = Cell::new(0);
    let mut streams = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = connection.quic.accept_uni() => match accepted {
                Ok(stream) => streams.push(read_stream(Reader::new(connection.clone(), stream), &seen)),
                Err(_) => return Error::Closed,
            },
            Some(read) = streams.next() => if let Err(error) = read {
                return error;
            },
        }
    }
}

/// `seen` has a bit for each type of critical stream that the client has opened.
async fn read_stream(mut reader: Reader, seen: &Cell<u8>) -> Result<(), Error> {
    reader.connection.budget.charge(0)?;
    let Ok(Some(kind)) = poll_fn(|context| reader.poll_varint(context)).await else { return Ok(()) };
    if kind > QPACK_DECODER_STREAM {
        reader.stop(STREAM_CREATION_ERROR);
        return Ok(());
    }
    if kind == PUSH_STREAM || seen.replace(seen.get() | 1 << kind) & 1 << kind != 0 {
        return Err(Error::Connection(STREAM_CREATION_ERROR, "a stream of this type is not allowed or repeated"));
    }
    let read =
        if kind == CONTROL_STREAM { read_control(&mut reader).await } else { read_qpack(&mut reader, kind).await };
    match read {
        Ok(()) | Err(Error::Closed) => Err(Error::Connection(CLOSED_CRITICAL_STREAM, "a critical stream was closed")),
        Err(Error::TooLarge | Error::Stream(_)) => Err(Error::Connection(SETTINGS_ERROR, "SETTINGS is too large")),
        Err(error) => Err(error),
    }
}

async fn read_control(reader: &mut Reader) -> Result<(), Error> {
    match poll_fn(|context| reader.poll_frame(context)).await? {
        Some(SETTINGS) => check_settings(&poll_fn(|context| reader.poll_payload(context)).await?)?,
        Some(_) => return Err(Error::Connection(MISSING_SETTINGS, "the control stream must begin with SETTINGS")),
        None => return Ok(()),
    }
    // Roo never pushes, so it only validates push ids (RFC 9114 §7.2.3, §7.2.6, §7.2.7).
    let (mut max_push_id, mut goaway_id) = (0, u64::MAX);
    while let Some(kind) = poll_fn(|context| reader.poll_frame(context)).await? {
        let length = reader.remaining();
        if matches!(kind, CANCEL_PUSH | GOAWAY | MAX_PUSH_ID) {
            match (kind, read_push_id(reader).await?) {
                (MAX_PUSH_ID, id) if id >= max_push_id => max_push_id = id,
                (GOAWAY, id) if id <= goaway_id => goaway_id = id,
                _ => return Err(Error::Connection(ID_ERROR, "a push id is unknown or out of order")),
            }
        } else if kind == PRIORITY_UPDATE && length <= UPDATE_BYTES_MAX as u64 {
            read_priority_update(reader).await?;
        } else if frame::is_defined(kind) {
            return Err(UNEXPECTED);
        }
        reader.connection.budget.charge(length)?;
    }
    Ok(())
}

async fn read_priority_update(reader: &mut Reader) -> Result<(), Error> {
    let payload = poll_fn(|context| reader.poll_payload(context)).await?;
    let mut rest = &payload[..];
    let id = frame::read_varint(&mut rest).ok_or(TRUNCATED)?;
    if !id.is_multiple_of(4) {
        return Err(Error::Connection(ID_ERROR, "PRIORITY_UPDATE must name a request stream"));
    }

    reader.connection.turns.signal(id, Signal::Update(Priority::parse(rest)));
    Ok(())
}

/// The payload of a frame that is exactly one integer.
async fn read_push_id(reader: &mut Reader) -> Result<u64, Error> {
    const INVALID: Error = Error::Connection(FRAME_ERROR, "a frame must hold exactly one push id");
    if reader.remaining() > size_of::<u64>() as u64 {
        return Err(INVALID);
    }
    let payload = poll_fn(|context| reader.poll_payload(context)).await?;
    let mut rest = &payload[..];
    frame::read_varint(&mut rest).filter(|_| rest.is_empty()).ok_or(INVALID)
}

/// No setting of a client changes what Roo sends.
pub(super) fn check_settings(mut payload: &[u8]) -> Result<(), Error> {
    while !payload.is_empty() {
        let id = frame::read_varint(&mut payload).ok_or(TRUNCATED)?;
        frame::read_varint(&mut payload).ok_or(TRUNCATED)?;
        if matches!(id, 0x0 | 0x2..=0x5) {
            return Err(Error::Connection(SETTINGS_ERROR, "a setting of HTTP/2 is not allowed"));
        }
    }
    Ok(())
}

async fn read_qpack(reader: &mut Reader, kind: u64) -> Result<(), Error> {
    let mut is_in_integer = false;
    loop {
        let bytes = poll_fn(|context| reader.poll_bytes(context)).await?;
        if bytes.is_empty() {
            return Ok(());
        }
        if kind == QPACK_ENCODER_STREAM && bytes.iter().any(|byte| *byte != SET_CAPACITY_ZERO) {
            return Err(Error::Connection(QPACK_ENCODER_STREAM_ERROR, "the dynamic table has no capacity"));
        }
        if kind == QPACK_DECODER_STREAM && !bytes.iter().all(|byte| is_cancellation(*byte, &mut is_in_integer)) {
            return Err(Error::Connection(QPACK_DECODER_STREAM_ERROR, "there is no dynamic table to acknowledge"));
        }
        reader.connection.budget.charge(bytes.len() as u64)?;
    }
}

/// Whether the next byte belongs to a Stream Cancellation, the only valid decoder instruction without a dynamic table
/// (RFC 9204 §4.4).
fn is_cancellation(byte: u8, is_in_integer: &mut bool) -> bool {
    let is_valid = *is_in_integer || byte & 0xc0 == 0x40;
    *is_in_integer = if *is_in_integer { byte >= 0x80 } else { byte == 0x7f };
    is_valid
}
