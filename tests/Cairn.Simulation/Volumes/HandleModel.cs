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
    public ClientProcess Process => process;

    public ulong Number => number;

    public VolumeHistory Volume => volume;

    public SnapshotModel? Snapshot => snapshot;

    public long OpenedUs => openedUs;

    /// <summary>The size in blocks when it was opened.</summary>
    public int Size { get; } = snapshot?.Size ?? volume.Size;

    /// <summary>See <see cref="VolumeHistory.LockBreaks"/>, as of when it was opened.</summary>
    public int LockBreaks { get; } = volume.LockBreaks;

    public bool IsWritable { get; init; }

    public bool IsShared { get; set; }

    public string Endpoint { get; init; } = "";

    public bool RunsJob { get; init; }

    public bool OwnsSnapshot { get; init; }

    /// <summary>Whether its process has it open and has not begun to close it.</summary>
    public bool IsInUse { get; set; }

    /// <summary>When the monitors last had a reason to drop it, unless it has been registered since.</summary>
    public long? DroppedUs { get; set; }

    /// <summary>Whether nothing has protected its snapshot at some time.</summary>
    public bool HasExpired { get; set; }

    /// <summary>Whether the monitors have been recovered since it was last registered.</summary>
    public bool IsForgotten { get; set; }

    public bool WasInTrash { get; set; }

    /// <summary>The period in which it acquired the lock.</summary>
    public int Period { get; set; } = int.MaxValue;

    /// <summary>
    /// The oldest period whose writer may still write beside it. That is its own, unless it has joined shared writers.
    /// </summary>
    public int OldestPeriod { get; set; }

    public bool HasWritten { get; set; }

    /// <summary>When it lost the lock, and to which process.</summary>
    public (long At, long AtUs, ClientProcess By)? Displaced { get; set; }

    /// <summary>
    /// When a command made it invalid, the period that it may still see, and the process that sent the command.
    /// </summary>
    public (long At, int Period, ClientProcess By)? Invalidated { get; set; }

    /// <summary>Every operation that starts after this time must fail.</summary>
    public long FailsFrom { get; set; } = BlockVersion.Never;

    /// <summary>Every write that starts after this time must fail.</summary>
    public long WritesFailFrom { get; set; } = BlockVersion.Never;

    public override string ToString() => $"handle {number} of client.{process.Number} on {(object?)snapshot ?? volume}";
}
