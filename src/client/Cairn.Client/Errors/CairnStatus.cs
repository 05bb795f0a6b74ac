namespace Cairn.Client;

/// <summary>The reason why an operation failed.</summary>
public enum CairnStatus
{
    /// <summary>The object does not exist.</summary>
    NotFound = 1,

    /// <summary>An exclusive create failed because the object already exists.</summary>
    Exists = 2,

    /// <summary>The request is invalid. The message gives the reason.</summary>
    InvalidArgument = 3,

    /// <summary>The object has no such xattr or omap key.</summary>
    NoData = 4,

    /// <summary>A comparison failed. Nothing was changed.</summary>
    CompareFailed = 5,

    /// <summary>The object does not have the asserted version. Nothing was changed.</summary>
    VersionMismatch = 6,

    /// <summary>The object, the operation or its reply would exceed a limit. The message names the limit.</summary>
    TooLarge = 7,

    /// <summary>A name or key is too long.</summary>
    NameTooLong = 8,

    /// <summary>The cluster or an OSD is full. Removals still work.</summary>
    NoSpace = 9,

    /// <summary>The pool's quota is exceeded. Removals still work.</summary>
    QuotaExceeded = 10,

    /// <summary>The pool does not exist or has been removed.</summary>
    NoSuchPool = 11,

    /// <summary>No replica of the object is readable, or the stored data is inconsistent.</summary>
    IoError = 12,

    /// <summary>This client is on the cluster's blocklist.</summary>
    Blocklisted = 13,

    /// <summary>This client's capabilities do not permit the operation.</summary>
    PermissionDenied = 14,

    /// <summary>The OSD's version or mode does not support the operation.</summary>
    NotSupported = 15,

    /// <summary>No reply arrived in time.</summary>
    TimedOut = 16,

    /// <summary>
    /// The operation was applied exactly once, but the results of its reads were lost. Repeat the reads.
    /// </summary>
    ResultsLost = 17,

    /// <summary>
    /// The operation may or may not have been applied, but will not be applied later. Check the object before retrying.
    /// </summary>
    OutcomeUnknown = 18,

    /// <summary>
    /// The object is the first underlying object of a striped object, and the operation would have treated it as the
    /// entire striped object.
    /// </summary>
    Striped = 19,

    /// <summary>Another client holds the volume's lock, so this client may not write. Nothing was changed.</summary>
    Fenced = 20,

    /// <summary>The snapshot does not exist or has been removed.</summary>
    NoSuchSnapshot = 21,

    /// <summary>Another holder has a conflicting lock on the object.</summary>
    Locked = 22,

    /// <summary>
    /// The lock or watch has expired, or was released or broken, or its object was removed. Nothing was changed.
    /// </summary>
    LeaseLost = 23,

    /// <summary>No monitor is reachable, or the monitors have no quorum.</summary>
    Unreachable = 100,

    /// <summary>An option or this client's certificate is invalid or missing.</summary>
    Misconfigured = 101,

    /// <summary>The change is not allowed in the cluster's current state. The message gives the reason.</summary>
    Refused = 102,
}
