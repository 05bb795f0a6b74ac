using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Buffers;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>
/// The transfer of one object to the primary (a pull) or from it to replicas (a push), or a check of one copy.
/// </summary>
internal sealed class RecoveryOp(ObjectId id, Eversion version)
{
    /// <summary>The value of <see cref="SentAtMs"/> while no reply is expected, so that nothing times out.</summary>
    public const long NotSent = long.MaxValue;

    public ObjectId Object { get; } = id;

    /// <summary>The version that is being transferred. The contents of a push are determined when it is sent.</summary>
    public Eversion Version { get; set; } = version;

    /// <summary>
    /// The version that the receivers have, so that only later changes are sent. If zero, they need everything.
    /// </summary>
    public Eversion Since { get; set; }

    /// <summary>
    /// Whether the receivers' copies must survive an interrupted transfer. A delta of several chunks would overwrite
    /// them in place, so the entire object is transferred instead. See <see cref="SoleCopyRisk"/>.
    /// </summary>
    public bool KeepsOlderCopy { get; init; }

    /// <summary>Whether the target has a usable but damaged shard, so that the transfer may be abandoned.</summary>
    public bool IsRepair { get; init; }

    /// <summary>The offsets within the shard that could not be decoded in any of the chunks so far.</summary>
    public IReadOnlyList<ByteRange> LostRanges { get; set; } = [];

    /// <summary>If set, only the clones up to this one are sent. If null, the head is sent.</summary>
    public ulong? NewestClone { get; init; }

    /// <summary>
    /// Whether writes to the object are blocked, because the final part of the push is being read or sent.
    /// </summary>
    public bool IsBlockingWrites { get; set; }

    /// <summary>
    /// Whether a push is waiting for the object's earlier writes to commit. Its version is set only after that.
    /// </summary>
    public bool IsWaitingForQuiesce => IsBlockingWrites && Version == Eversion.Zero;

    /// <summary>The data that was read before writes were blocked, with the object's version at that time.</summary>
    public ReadAhead? ReadAhead { get; set; }

    /// <summary>The OSD that the object is pulled from; null for a push, and for a check of the local copy.</summary>
    public PeerId? Source { get; init; }

    /// <summary>Whether the chunks are discarded, because the transfer only shows that they are readable.</summary>
    public bool IsCheck { get; init; }

    /// <summary>Whether a check of the local copy reads its next chunk at the next tick.</summary>
    public bool IsLocalReadDue { get; set; }

    /// <summary>The OSDs that the object is pushed to; empty for a pull or a check.</summary>
    public SortedSet<PeerId> Targets { get; init; } = [];

    /// <summary>
    /// The targets that have acknowledged the last chunk. They are skipped if the transfer restarts for the others.
    /// </summary>
    public SortedSet<PeerId> Finished { get; } = [];

    /// <summary>The targets that have not acknowledged the current chunk yet.</summary>
    public SortedSet<PeerId> AwaitingAck { get; } = [];

    /// <summary>Where the current chunk starts.</summary>
    public TransferCursor From { get; set; } = TransferCursor.Start;

    /// <summary>Where the next chunk starts, or null if the current one is the last.</summary>
    public TransferCursor? Next { get; set; }

    /// <summary>When the current chunk was last sent or requested, or <see cref="NotSent"/>.</summary>
    public long SentAtMs { get; set; }

    public bool IsAwaitingReply => SentAtMs != NotSent;

    /// <summary>Whether the backend is completing a pulled chunk.</summary>
    public bool IsCompleting { get; set; }

    /// <summary>How many times the current chunk has been resent.</summary>
    public int Resends { get; set; }

    /// <summary>Whether a client is waiting for the object.</summary>
    public bool IsUrgent { get; set; }

    /// <summary>
    /// Called when the transfer ends, with false if the source does not have the object or the local copy is
    /// unreadable.
    /// </summary>
    public required Action<bool> OnComplete { get; init; }

    /// <summary>Whether a chunk cannot be used, because the receivers must keep their copies.</summary>
    public bool WouldOverwriteKeptCopy(Push chunk) => KeepsOlderCopy && chunk.IsIncompleteDelta;

    /// <summary>Returns the chunk with <see cref="Push.KeepsOlderCopy"/> set as this transfer requires.</summary>
    public Push WithKeepsOlderCopy(Push chunk) => chunk with { KeepsOlderCopy = KeepsOlderCopy };

    /// <summary>Starts again with the first chunk of the entire object.</summary>
    public void RestartWithEntireObject()
    {
        StartChunk(TransferCursor.Start);
        Since = Eversion.Zero;
        ReadAhead = null;
    }

    /// <summary>Makes the chunk at this position the current one.</summary>
    public void StartChunk(TransferCursor from)
    {
        From = from;
        Resends = 0;
    }
}

/// <summary>The changed data of an object, which was read for a push while writes to the object continued.</summary>
/// <param name="Version">The object's version when reading began. The data may or may not include later writes.</param>
/// <param name="Size">The object's size at that time.</param>
/// <param name="Data">The parts that changed since the version that the targets have.</param>
internal sealed record ReadAhead(Eversion Version, ulong Size, Owned<IReadOnlyList<DataPart>> Data);
