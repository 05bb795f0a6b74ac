namespace Cairn.Simulation.Faults;

/// <summary>A sequence of failures by which <see cref="PermanentLossFault"/> destroys the data of a PG.</summary>
public enum LossCause
{
    /// <summary>
    /// So many disks fail at once that no complete copy remains. The PG loses all objects. If a shard survives, it has
    /// their names, and they are unfound instead.
    /// </summary>
    NoCopyLeft,

    /// <summary>
    /// One complete copy is stopped, the others accept writes for a while, and then their disks fail. The PG loses its
    /// latest writes.
    /// </summary>
    OutdatedCopyLeft,

    /// <summary>
    /// As <see cref="OutdatedCopyLeft"/>, but the stopped copy returns and receives the log before the disks fail. The
    /// objects that it has not recovered are unfound.
    /// </summary>
    InterruptedRecovery,
}
