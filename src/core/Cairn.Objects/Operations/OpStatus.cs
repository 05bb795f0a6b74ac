namespace Cairn.Objects.Operations;

/// <summary>How an operation ended: outcomes the protocol foresees. The numbers are on the wire.</summary>
public enum OpStatus
{
    Ok = 0,

    /// <summary>The object does not exist.</summary>
    NotFound = 1,

    /// <summary>An exclusive create found the object there.</summary>
    Exists = 2,

    /// <summary>The request is malformed. The message says how.</summary>
    InvalidArgument = 3,

    /// <summary>The object has no such xattr or omap key.</summary>
    NoData = 4,

    /// <summary>A compare or assert did not hold; nothing was changed.</summary>
    CompareFailed = 5,

    /// <summary>The asserted version is not the object's.</summary>
    VersionMismatch = 6,

    /// <summary>
    /// The object would exceed <c>osd_max_object_size</c>, or the operation, or what it returns, another limit; the message says which.
    /// </summary>
    TooLarge = 7,

    NameTooLong = 8,

    /// <summary>The cluster, pool or an acting OSD is full.</summary>
    NoSpace = 9,

    /// <summary>The pool's quota is used up.</summary>
    QuotaExceeded = 10,

    NoSuchPool = 11,

    /// <summary>A copy could not be read, and no other could take its place.</summary>
    IoError = 12,

    /// <summary>The client is on the blocklist.</summary>
    Blocklisted = 13,

    PermissionDenied = 14,

    NotSupported = 15,

    /// <summary>The client gave up waiting. The operation may still be applied.</summary>
    TimedOut = 16,

    /// <summary>
    /// The operation was applied, once, but what its steps returned was lost on the way: read again. For one that changes and reads.
    /// </summary>
    ResultsLost = 17,

    /// <summary>
    /// A change was sent again so late that its PG no longer knows whether it was applied. From now on it won't be: look, then decide.
    /// </summary>
    OutcomeUnknown = 18,

    /// <summary>
    /// The object is the first piece of a striped file, but the operation treats it as the whole. See <see cref="StripedFiles"/>.
    /// </summary>
    Striped = 19,

    /// <summary>
    /// Others write the namespace: the map names them, and not this client's process. Nothing was changed by this attempt.
    /// </summary>
    Fenced = 20,

    /// <summary>The snapshot does not exist in the namespace, or was removed.</summary>
    NoSuchSnapshot = 21,
}
