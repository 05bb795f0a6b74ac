using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Simulation.Clients;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// One open of a volume or snapshot. Times are ticks of <see cref="CatalogModel.Tick"/> unless they end in Us.
/// </summary>
internal sealed class HandleModel(
    ClientProcess process,
    ulong number,
    VolumeHistory volume,
    SnapshotModel? snapshot,
    long openedUs
)
{
    /// <summary>
    /// The <see cref="Period"/> of a handle that has not acquired the lock. It is later than any other.
    /// </summary>
    public const int NoPeriod = int.MaxValue;

    public ClientProcess Process => process;

    public ulong Number => number;

    public VolumeHistory Volume => volume;

    public SnapshotModel? Snapshot => snapshot;

    public long OpenedUs => openedUs;

    /// <summary>The size in blocks when it was opened.</summary>
    public int Size { get; } = snapshot?.Size ?? volume.Size;

    public bool IsWritable { get; init; }

    public bool IsShared { get; init; }

    /// <summary>The guest for which a server has opened it, or null if its process is the holder.</summary>
    public GuestId? Guest { get; init; }

    public bool RunsJob { get; init; }

    /// <summary>The attempt at an operation with which the handle of a job ends.</summary>
    public OperationAttempt? Attempt { get; set; }

    public bool OwnsSnapshot { get; init; }

    /// <summary>Whether its process has it open and has not begun to close it.</summary>
    public bool IsInUse { get; set; }

    public bool IsInUseAndValid => IsInUse && Invalidated is null;

    /// <summary>When the monitors last had a reason to drop it, unless it has been registered since.</summary>
    public long? DroppedUs { get; set; }

    /// <summary>Whether there has been a time at which the handle did not protect its snapshot.</summary>
    public bool HasExpired { get; set; }

    /// <summary>
    /// Whether it is the handle of a snapshot that could have been removed while the handle was expired.
    /// </summary>
    public bool MayHaveLostSnapshot => HasExpired && snapshot is not null;

    /// <summary>Whether the monitors have been recovered since it was last registered.</summary>
    public bool IsForgotten { get; set; }

    /// <summary>Whether any host has been fenced from the volume since it was opened.</summary>
    public bool PredatesFence { get; set; }

    /// <summary>Whether the monitors may have no record that shows that a fence was meant for another host.</summary>
    public bool MayBeMistakenForFenced
    {
        get
        {
            bool outlivesSilence = Guest is not null || OwnsLock;
            bool hasNoRecord = IsForgotten || (DroppedUs is not null && !outlivesSilence);
            return PredatesFence && hasNoRecord && snapshot is null;
        }
    }

    /// <summary>Whether it has acquired the lock and has not been displaced. It may have been closed since.</summary>
    public bool OwnsLock => Period != NoPeriod && Displaced is null;

    /// <summary>
    /// Whether its holder has lost the lock, through this handle or through one of an earlier server.
    /// </summary>
    public bool IsHolderFenced => volume.Handles.Exists(h => HasSameHolder(h) && h.IsFenced);

    /// <summary>Whether it has lost the lock other than to the next server of its own guest.</summary>
    public bool IsFenced { get; set; }

    /// <summary>The period in which it acquired the lock, or <see cref="NoPeriod"/>.</summary>
    public int Period { get; set; } = NoPeriod;

    /// <summary>
    /// The oldest period whose writer may still write beside it. That is its own, unless it has joined shared writers.
    /// </summary>
    public int OldestPeriod { get; set; }

    public bool HasWritten { get; set; }

    /// <summary>How it lost the lock, or null if it has not.</summary>
    public Displacement? Displaced { get; set; }

    /// <summary>How a command made it invalid, or null if none has.</summary>
    public Invalidation? Invalidated { get; set; }

    /// <summary>Every operation that starts after this time must fail.</summary>
    public long FailsFrom { get; set; } = BlockVersion.Never;

    /// <summary>Every write that starts after this time must fail.</summary>
    public long WritesFailFrom { get; set; } = BlockVersion.Never;

    public bool HasSameHolder(HandleModel other) => other == this || (Guest is not null && Guest.Equals(other.Guest));

    public override string ToString() => $"handle {number} of client.{process.Number} on {(object?)snapshot ?? volume}";

    /// <summary>When a handle lost the lock, and to which process.</summary>
    internal sealed record Displacement(long At, long AtUs, ClientProcess By);

    /// <summary>
    /// When a command made a handle invalid, the last period that the handle may still see, and the process that sent
    /// the command.
    /// </summary>
    internal sealed record Invalidation(long At, int Period, ClientProcess By);
}
