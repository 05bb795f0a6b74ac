namespace Cairn.Volumes;

/// <summary>How a volume is opened.</summary>
[Flags]
internal enum VolumeMode
{
    Read = 0,
    Write = 1,

    /// <summary>Other processes may write concurrently.</summary>
    Shared = 2,

    /// <summary>The volume is opened for a job, so it is neither throttled nor flattened in the background.</summary>
    Job = 4,

    /// <summary>A clone's parent is not opened, so only the volume's own objects are accessed.</summary>
    WithoutParent = 8,
}
