using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Scrub;

/// <summary>
/// The part of a PG that is compared now. Writes begun before are committed first; one that gets in later has it compared again.
/// </summary>
/// <param name="UpTo">The last object of the chunk. With null, the chunk goes to the end.</param>
/// <param name="Head">The log's head when the chunk was started. No change to the chunk may be logged after it.</param>
internal sealed class ScrubChunk(ulong sequence, ObjectId? after, ObjectId? upTo, Eversion head)
{
    public ulong Sequence => sequence;

    public ObjectId? After => after;

    public ObjectId? UpTo => upTo;

    public Eversion Head => head;

    /// <inheritdoc cref="ScrubRequest.OfKept"/>
    public bool IsOfKept { get; init; }

    public bool IsAsked { get; set; }

    /// <summary>
    /// Whether a write got into the chunk. The log can't be relied on for this: it may be trimmed before the chunk has been read.
    /// </summary>
    public bool IsWritten { get; set; }

    public long AskedAtMs { get; set; }

    public ImmutableSortedDictionary<OsdId, IReadOnlyList<ScrubEntry>> Maps { get; set; } =
        ImmutableSortedDictionary<OsdId, IReadOnlyList<ScrubEntry>>.Empty;

    /// <summary>Objects whose writers wait for the chunk to end.</summary>
    public SortedSet<ObjectId> Awaited { get; } = [];

    public bool Contains(ObjectId id) => (after is null || id.CompareTo(after) > 0) && (upTo is null || id.CompareTo(upTo) <= 0);
}
