using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Log;

/// <summary>
/// A stretch of a PG log as sent to a peer: what came after <paramref name="Tail"/>, up to and including <paramref name="Head"/>.
/// </summary>
/// <param name="Dups">The requests that are older than the entries. They serve to recognise resends.</param>
public sealed record LogSegment(Eversion Tail, Eversion Head, IReadOnlyList<LogEntry> Entries, IReadOnlyList<DupEntry> Dups)
{
    /// <summary>No request newer than this has been forgotten, by the sender's wall clock. It is 0 if none has been forgotten.</summary>
    /// <remarks>This is for older releases, which don't know <see cref="Ages"/>.</remarks>
    public long ForgottenUnixMs { get; init; }

    /// <summary>The ages of the requests. It is empty if an older release sent the log, or if the log has no requests.</summary>
    public IReadOnlyList<RequestAge> Ages { get; init; } = [];
}

/// <summary>A request that was applied and whose log entry was trimmed.</summary>
public readonly record struct DupEntry(Eversion Version, RequestId Request, OpStatus Status = OpStatus.Ok);
