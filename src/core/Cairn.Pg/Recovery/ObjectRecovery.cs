using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>One object on its way to this copy (a pull), or from it to others (a push).</summary>
internal sealed class ObjectRecovery(ObjectId id, Eversion version)
{
    public ObjectId Object { get; } = id;

    /// <summary>The version that is being copied. What a push contains is decided when it is sent.</summary>
    public Eversion Version { get; set; } = version;

    /// <summary>The version that the receivers have, so that only later changes are sent. If zero, they need everything.</summary>
    public Eversion Since { get; set; }

    /// <summary>If set, only the older states up to this one are sent. If null, the current object is sent.</summary>
    public ulong? PastTo { get; init; }

    /// <summary>Whether writes to the object are blocked, because the final part of the push is being read or sent.</summary>
    public bool IsHolding { get; set; }

    public bool IsWaitingForQuiet => IsHolding && Version == Eversion.Zero;

    /// <summary>The data that was read before writes were blocked, with the object's version at that time.</summary>
    public ReadAhead? Ahead { get; set; }

    /// <summary>The OSD that the object is pulled from; null for a push.</summary>
    public OsdId? Source { get; init; }

    public SortedSet<OsdId> Targets { get; init; } = [];

    /// <summary>The targets that have confirmed the last piece. They are skipped if the transfer starts over for the others.</summary>
    public SortedSet<OsdId> Finished { get; } = [];

    /// <summary>Targets that have not yet confirmed the present piece.</summary>
    public SortedSet<OsdId> Unconfirmed { get; } = [];

    /// <summary>Where the present piece starts.</summary>
    public TransferCursor From { get; set; } = TransferCursor.Start;

    /// <summary>Where the next piece starts; null if the present one is the last.</summary>
    public TransferCursor? Next { get; set; }

    public long SentAtMs { get; set; }

    /// <summary>How often the current piece has been resent.</summary>
    public int Repeats { get; set; }

    /// <summary>Whether a client is waiting for the object.</summary>
    public bool IsUrgent { get; set; }

    /// <summary>Called when the transfer ends. It gets false if the source lacks the object, or if the local copy is unreadable.</summary>
    public required Action<bool> Then { get; init; }
}

/// <param name="Version">The object's version when reading began. The data may or may not include later writes.</param>
/// <param name="Size">The object's size at that time.</param>
internal sealed record ReadAhead(Eversion Version, ulong Size, IReadOnlyList<DataPart> Data);
