using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Log;

public enum LogEntryKind : byte
{
    Modify = 1,
    Delete = 2,

    /// <summary>
    /// An admin gave up on the newest version: the object went back to <see cref="LogEntry.PriorVersion"/>'s content under a new version.
    /// </summary>
    LostRevert = 3,

    /// <summary>An admin gave up on the object.</summary>
    LostDelete = 4,

    /// <summary>
    /// A write that failed, was refused, or had nothing to change: logged so that a resend gets the same answer. Otherwise a request whose
    /// failure was reported could still be carried out by its resend.
    /// </summary>
    Noop = 5,
}

/// <summary>One change to one object. The log puts all changes of a PG in one order.</summary>
/// <param name="Object">The object together with its snapshots: see <see cref="ObjectId.Family"/>.</param>
/// <param name="PriorVersion">The object's version before; zero if it did not exist.</param>
/// <param name="Request">
/// Identifies the request, so that a resend is recognised. It is default for changes that no client asked for.
/// </param>
/// <param name="Status">The request's outcome. It is always Ok unless the kind is <see cref="LogEntryKind.Noop"/>.</param>
public sealed record LogEntry(
    LogEntryKind Kind, ObjectId Object, Eversion Version, Eversion PriorVersion, RequestId Request, long ModifiedUnixMs,
    OpStatus Status = OpStatus.Ok)
{
    /// <summary>The parts of the object that changed. An entry from an older release counts as changing everything.</summary>
    public ObjectChanges Changes { get; init; } = ObjectChanges.All;

    public bool IsDelete => Kind is LogEntryKind.Delete or LogEntryKind.LostDelete;

    /// <summary>Whether the entry changed the object.</summary>
    public bool ChangesObject => Kind != LogEntryKind.Noop;

    public override string ToString() => $"{Version} ({PriorVersion}) {Kind} {Object}";
}
