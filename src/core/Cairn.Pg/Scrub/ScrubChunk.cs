using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Scrub;

/// <summary>
/// The range of objects that is being scrubbed. Earlier writes are committed first; a later write preempts the chunk,
/// and it is scrubbed again.
/// </summary>
/// <param name="UpTo">The last object of the chunk, or null if the chunk extends to the end of the PG.</param>
/// <param name="Head">The log's head when the chunk was started. No change to the chunk may be logged after it.</param>
internal sealed class ScrubChunk(ulong sequence, ObjectId? after, ObjectId? upTo, Eversion head)
{
    public ulong Sequence => sequence;

    public ObjectId? After => after;

    public ObjectId? UpTo => upTo;

    public Eversion Head => head;

    /// <inheritdoc cref="ScrubRequest.ClonesOnly"/>
    public bool IsClonePass { get; init; }

    /// <summary>Whether the scrub maps have been requested, which happens once earlier writes are committed.</summary>
    public bool IsRequested { get; set; }

    /// <summary>
    /// Whether a write preempted the chunk. The log cannot be relied on for this, because it may be trimmed before the
    /// chunk has been read.
    /// </summary>
    public bool IsPreempted { get; set; }

    public long RequestedAtMs { get; set; }

    /// <summary>The scrub maps that have arrived so far, including the primary's own.</summary>
    public ImmutableSortedDictionary<PeerId, IReadOnlyList<ScrubEntry>> Maps { get; set; } =
        ImmutableSortedDictionary<PeerId, IReadOnlyList<ScrubEntry>>.Empty;

    /// <summary>The objects whose writes are waiting for the chunk to finish.</summary>
    public SortedSet<ObjectId> BlockedObjects { get; } = [];

    public bool Contains(ObjectId id)
    {
        if (after is not null && id.CompareTo(after) <= 0)
        {
            return false;
        }

        return upTo is null || id.CompareTo(upTo) <= 0;
    }
}
