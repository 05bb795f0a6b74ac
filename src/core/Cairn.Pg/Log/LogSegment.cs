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
    /// <summary>The ages of the requests. It is empty if the log has no requests.</summary>
    public IReadOnlyList<RequestAge> Ages { get; init; } = [];
}

/// <summary>A request that was applied and whose log entry was trimmed.</summary>
/// <param name="Results">See <see cref="LogEntry.Results"/>.</param>
public readonly record struct DupEntry(
    Eversion Version,
    RequestId Request,
    OpStatus Status = OpStatus.Ok,
    ByteString? Results = null
);
