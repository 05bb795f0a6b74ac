using Cairn.Objects;
using Cairn.Objects.Operations;
using Google.Protobuf;

namespace Cairn.Pg.Log;

public enum LogEntryKind : byte
{
    Modify = 1,
    Delete = 2,

    /// <summary>
    /// An administrator marked <see cref="LogEntry.PriorVersion"/> lost. The object was reverted to its newest
    /// surviving content, under a new version.
    /// </summary>
    LostRevert = 3,

    /// <summary>An administrator marked the object lost, and it was deleted.</summary>
    LostDelete = 4,

    /// <summary>
    /// A write that failed, was rejected or changed nothing. It is logged so that a resend gets the same reply;
    /// otherwise a request that was reported as failed could still be applied by a resend.
    /// </summary>
    Noop = 5,

    /// <summary>
    /// A write whose changes are part of the next <see cref="Modify"/> entry, with only entries of this kind in between.
    /// The entries of such a group are stored in one transaction, and no log ends in the middle of them.
    /// </summary>
    Merged = 6,
}

/// <summary>One change to one object. The log defines a total order on all changes in a PG.</summary>
/// <param name="Object">
/// The object's head, which also stands for its clones (see <see cref="ObjectId.HeadId"/>).
/// </param>
/// <param name="PriorVersion">The object's previous version, or zero if it did not exist.</param>
/// <param name="Request">
/// Identifies the request, so that a resend is recognized. The default value for changes that no client requested.
/// </param>
/// <param name="Status">
/// The request's outcome. It is always Ok unless the kind is <see cref="LogEntryKind.Noop"/>.
/// </param>
public sealed record LogEntry(
    LogEntryKind Kind,
    ObjectId Object,
    Eversion Version,
    Eversion PriorVersion,
    RequestId Request,
    long ModifiedUnixMs,
    OpStatus Status = OpStatus.Ok
)
{
    /// <summary>The parts of the object that changed.</summary>
    public ObjectChanges Changes { get; init; } = ObjectChanges.All;

    /// <summary>The encoded results of the request's steps, or null if it has none or they are too large.</summary>
    public ByteString? Results { get; init; }

    public bool IsDelete => Kind is LogEntryKind.Delete or LogEntryKind.LostDelete;

    /// <summary>Whether the entry gave the object a new version, or deleted it.</summary>
    public bool ChangesObject => IsChange(Kind);

    /// <inheritdoc cref="ChangesObject"/>
    public static bool IsChange(LogEntryKind kind) => kind is not (LogEntryKind.Noop or LogEntryKind.Merged);

    public DupEntry ToDup() => new(Version, Request, Status, Results);

    public override string ToString() => $"{Version} ({PriorVersion}) {Kind} {Object}";
}
