namespace Cairn.Monitor.State.SlowDisks;

/// <summary>What the last few seconds show about a disk, compared with the others of its device class.</summary>
internal enum DiskSpeed
{
    /// <summary>The disk or its peers were idle, or the difference is too small to decide.</summary>
    Unknown,

    Normal,

    /// <summary>The disk is much slower, but heavy backfill could explain its latency.</summary>
    Slow,

    VerySlow,
}
