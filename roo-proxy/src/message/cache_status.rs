//! What the response cache did with a request.

macro_rules! statuses {
    ($($name:ident = $result:literal, $reason:literal, $parameters:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum CacheStatus { $($name),* }

        impl CacheStatus {
            pub(crate) const COUNT: usize = [$($result),*].len();

            /// `hit`, `miss`, `revalidated`, `stale` or `bypass`.
            pub(crate) fn result(self) -> &'static str {
                [$($result),*][self as usize]
            }

            /// Why the response was stale or is not stored.
            pub(crate) fn reason(self) -> Option<&'static str> {
                Some([$($reason),*][self as usize]).filter(|reason| !reason.is_empty())
            }

            /// The value of `Cache-Status` (RFC 9211).
            pub(crate) fn header(self) -> &'static str {
                [$(concat!("Roo; ", $parameters)),*][self as usize]
            }
        }
    };
}

statuses! {
    Hit = "hit", "", "hit";
    Collapsed = "hit", "", "fwd=miss; collapsed";
    Miss = "miss", "", "fwd=miss; stored";
    Expired = "miss", "", "fwd=stale; stored";
    Revalidated = "revalidated", "", "fwd=stale; fwd-status=304";
    Updating = "stale", "updating", "hit; detail=stale-while-revalidate";
    StaleIfError = "stale", "upstream-failed", "fwd=stale; detail=stale-if-error";
    Failed = "miss", "upstream-failed", "fwd=miss; detail=upstream-failed";
    Method = "bypass", "method", "fwd=method";
    Request = "bypass", "request", "fwd=bypass; detail=request";
    Header = "bypass", "header", "fwd=bypass; detail=header";
    Cookie = "bypass", "cookie", "fwd=bypass; detail=cookie";
    Credentials = "bypass", "credentials", "fwd=bypass; detail=credentials";
    SetCookie = "bypass", "set-cookie", "fwd=miss; detail=set-cookie";
    Private = "bypass", "private", "fwd=miss; detail=private";
    NoStore = "bypass", "no-store", "fwd=miss; detail=no-store";
    Vary = "bypass", "vary", "fwd=miss; detail=vary";
    NoLifetime = "bypass", "no-lifetime", "fwd=miss; detail=no-lifetime";
    Status = "bypass", "status", "fwd=miss; detail=status";
    Stream = "bypass", "stream", "fwd=miss; detail=stream";
    TooLarge = "bypass", "too-large", "fwd=miss; detail=too-large";
    Standby = "bypass", "standby", "fwd=miss; detail=standby";
    AccelRedirect = "bypass", "accel-redirect", "fwd=miss; detail=accel-redirect";
    Full = "bypass", "cache-full", "fwd=miss; detail=cache-full";
}

impl CacheStatus {
    /// Whether the body did not come from the upstream for this request.
    pub(crate) fn is_hit(self) -> bool {
        matches!(self, CacheStatus::Hit | CacheStatus::Collapsed | CacheStatus::Updating | CacheStatus::StaleIfError)
    }
}
