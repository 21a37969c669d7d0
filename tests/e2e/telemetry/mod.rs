//! Span export, and the Grafana dashboard and alert rules in `misc/monitoring`.

mod otlp;
mod prometheus;
