using Cairn.Objects;
using Cairn.Objects.Operations;
using Google.Protobuf;

namespace Cairn.Pg.Log;

/// <summary>
/// A part of a PG log that is sent to a peer: the entries after <paramref name="Tail"/>, up to and including
/// <paramref name="Head"/>.
/// </summary>
/// <param name="Dups">The requests that are older than the entries, for detecting resends.</param>
public sealed record LogSegment(
    Eversion Tail,
    Eversion Head,
    IReadOnlyList<LogEntry> Entries,
    IReadOnlyList<DupEntry> Dups
)
{
    /// <summary>The summary of the requests that are older than the dups.</summary>
    public DroppedRequests Dropped { get; init; } = DroppedRequests.None;
}

/// <summary>The form in which <see cref="RequestFloors"/> are stored and sent to peers.</summary>
/// <param name="Horizon">The position by which the dropped requests that no floor covers had been executed.</param>
public sealed record DroppedRequests(Eversion Horizon, IReadOnlyList<ClientFloor> Floors)
{
    public static DroppedRequests None { get; } = new(Eversion.Zero, []);
}

/// <summary>Summarizes the requests of one client whose records were dropped.</summary>
/// <param name="Highest">The one with the highest sequence number.</param>
/// <param name="Position">The position by which all of them had been executed.</param>
public readonly record struct ClientFloor(RequestId Highest, Eversion Position);

/// <summary>A request that was applied and whose log entry was trimmed.</summary>
/// <param name="Results">See <see cref="LogEntry.Results"/>.</param>
public readonly record struct DupEntry(
    Eversion Version,
    RequestId Request,
    OpStatus Status = OpStatus.Ok,
    ByteString? Results = null
);
