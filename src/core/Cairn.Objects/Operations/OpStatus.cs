namespace Cairn.Objects.Operations;

/// <summary>The result of an operation. The numeric values are part of the wire format.</summary>
public enum OpStatus
{
    Ok = 0,

    /// <summary>The object does not exist.</summary>
    NotFound = 1,

    /// <summary>An exclusive create failed because the object already exists.</summary>
    Exists = 2,

    /// <summary>The request is malformed. The message has the details.</summary>
    InvalidArgument = 3,

    /// <summary>The object has no such xattr or omap key.</summary>
    NoData = 4,

    /// <summary>A comparison or assertion failed. Nothing was changed.</summary>
    CompareFailed = 5,

    /// <summary>The object's version does not match the asserted version.</summary>
    VersionMismatch = 6,

    /// <summary>
    /// The object would exceed <c>osd_max_object_size</c>, or the operation or its reply would exceed another limit.
    /// The message names the limit.
    /// </summary>
    TooLarge = 7,

    NameTooLong = 8,

    /// <summary>The cluster, pool or an acting OSD is full.</summary>
    NoSpace = 9,

    /// <summary>The pool has reached its quota.</summary>
    QuotaExceeded = 10,

    NoSuchPool = 11,

    /// <summary>A replica could not be read, and no other replica was available.</summary>
    IoError = 12,

    /// <summary>The client is on the blocklist.</summary>
    Blocklisted = 13,

    PermissionDenied = 14,

    NotSupported = 15,

    /// <summary>The client timed out. The operation may still be applied.</summary>
    TimedOut = 16,

    /// <summary>
    /// An operation that both writes and reads was applied exactly once, but its results were lost in transit. Read the
    /// object again.
    /// </summary>
    ResultsLost = 17,

    /// <summary>
    /// A write was resent so late that its PG no longer knows whether it was applied. It will not be applied later;
    /// check the object before retrying.
    /// </summary>
    OutcomeUnknown = 18,

    /// <summary>
    /// The object is the first underlying object of a striped object, but the operation treats it as the entire striped
    /// object. See <see cref="StripedObjectFormat"/>.
    /// </summary>
    Striped = 19,

    /// <summary>The OSD map restricts writes in the namespace to other clients. This attempt changed nothing.</summary>
    Fenced = 20,

    /// <summary>The snapshot does not exist in the namespace, or was removed.</summary>
    NoSuchSnapshot = 21,

    /// <summary>Another holder has a conflicting lock on the object.</summary>
    Locked = 22,

    /// <summary>The lock or watch has expired, or was released or broken, or its object was removed.</summary>
    LeaseLost = 23,

    /// <summary>
    /// A write that is not a resend is too old for its PG to rule out a duplicate. This copy was not applied, and no
    /// copy will be applied later. A client that has sent no other copy sends the write again as a new request.
    /// </summary>
    Expired = 24,
}
