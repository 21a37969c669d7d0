//! The states of a route, and their levels.

/// From the worst to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum RouteState {
    Closed,
    Down,
    NoCertificate,
    Failing,
    Degraded,
    Paused,
    Sleeping,
    Idle,
    Up,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    Error,
    Warning,
    Info,
    Ok,
}

impl RouteState {
    pub(crate) const ALL: [Self; 9] = [
        Self::Closed,
        Self::Down,
        Self::NoCertificate,
        Self::Failing,
        Self::Degraded,
        Self::Paused,
        Self::Sleeping,
        Self::Idle,
        Self::Up,
    ];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Down => "down",
            Self::NoCertificate => "no-certificate",
            Self::Failing => "failing",
            Self::Degraded => "degraded",
            Self::Paused => "paused",
            Self::Sleeping => "sleeping",
            Self::Idle => "idle",
            Self::Up => "up",
        }
    }

    pub(crate) fn level(self) -> Level {
        match self {
            Self::Closed | Self::Down | Self::NoCertificate => Level::Error,
            Self::Failing | Self::Degraded | Self::Paused => Level::Warning,
            Self::Sleeping | Self::Idle => Level::Info,
            Self::Up => Level::Ok,
        }
    }

    /// Whether visitors are known to get errors.
    pub(crate) fn is_outage(self) -> bool {
        self <= Self::Failing || self == Self::Paused
    }
}

impl Level {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Info => "info",
            Self::Ok => "ok",
        }
    }
}
