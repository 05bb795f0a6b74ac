namespace Cairn.S3.Limits;

/// <summary>How much of the CPU time of a gateway's host is in use.</summary>
internal enum CpuLoad
{
    /// <summary>Less than half.</summary>
    Light,

    /// <summary>Requests may already wait for each other, at a disk or in a single thread.</summary>
    Heavy,

    /// <summary>Requests wait for CPU time.</summary>
    Saturated,
}
