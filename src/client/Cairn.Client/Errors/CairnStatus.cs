namespace Cairn.Client;

/// <summary>What went wrong.</summary>
public enum CairnStatus
{
    /// <summary>The object does not exist.</summary>
    NotFound = 1,

    /// <summary>An exclusive create found the object there.</summary>
    Exists = 2,

    /// <summary>The request makes no sense; the message says why.</summary>
    InvalidArgument = 3,

    /// <summary>The object has no such xattr or omap key.</summary>
    NoData = 4,

    /// <summary>A comparison did not hold; nothing was changed.</summary>
    CompareFailed = 5,

    /// <summary>The object is not of the asserted version; nothing was changed.</summary>
    VersionMismatch = 6,

    /// <summary>The object, the operation or its answer would exceed a limit; the message says which.</summary>
    TooLarge = 7,

    /// <summary>A name or key is too long.</summary>
    NameTooLong = 8,

    /// <summary>The cluster or an OSD is full. Removing still works.</summary>
    NoSpace = 9,

    /// <summary>The pool's quota is used up. Removing still works.</summary>
    QuotaExceeded = 10,

    /// <summary>The pool does not exist, or exists no longer.</summary>
    NoSuchPool = 11,

    /// <summary>No copy of the object can be read, or what is stored contradicts itself.</summary>
    IoError = 12,

    /// <summary>This client is on the cluster's blocklist.</summary>
    Blocklisted = 13,

    /// <summary>This client's capabilities don't allow it.</summary>
    PermissionDenied = 14,

    /// <summary>The OSD is of a version or mode that does not do this.</summary>
    NotSupported = 15,

    /// <summary>There was no answer in time.</summary>
    TimedOut = 16,

    /// <summary>The operation was applied, once, but what it read was lost on the way: read again.</summary>
    ResultsLost = 17,

    /// <summary>The operation may or may not have been applied, but won't be from now on. Check the object before you retry.</summary>
    OutcomeUnknown = 18,

    /// <summary>The object is the first piece of a striped file, and the operation would have mistaken it for the whole file.</summary>
    Striped = 19,

    /// <summary>Other clients hold the volume for writing, and this client does not. Nothing was changed.</summary>
    Fenced = 20,

    /// <summary>The snapshot does not exist, or exists no longer.</summary>
    NoSuchSnapshot = 21,

    /// <summary>No monitor answers, or too few of them run.</summary>
    Unreachable = 100,

    /// <summary>An option or this client's certificate is wrong or missing.</summary>
    Misconfigured = 101,

    /// <summary>The cluster's state forbids the change; the message says why.</summary>
    Refused = 102,
}
