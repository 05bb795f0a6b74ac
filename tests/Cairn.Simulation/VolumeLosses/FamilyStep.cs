namespace Cairn.Simulation.VolumeLosses;

/// <summary>What <see cref="FamilyWorkload"/> can do to a volume.</summary>
internal enum FamilyStep
{
    Write,
    Zero,
    Read,
    ReadAfresh,
    ReadSnapshot,
    Snapshot,
    RemoveSnapshot,
    Restore,
    Shrink,
    Grow,
    Clone,
    Copy,
    Flatten,
    Move,
    Trash,
    BackUp,
    SendDiff,
    Synchronize,
}
