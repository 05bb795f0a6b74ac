namespace Cairn.Nbd.Serving;

/// <summary>The resources that one client uses, across all its connections.</summary>
internal sealed class ClientUsage
{
    /// <summary>The established connections. Guarded by the lock of <see cref="ConnectionLimiter"/>.</summary>
    public int Connections { get; set; }

    /// <summary>
    /// The bytes charged to the <see cref="RequestBudget"/>, excluding its reserve. Guarded by its lock.
    /// </summary>
    public long Bytes { get; set; }

    /// <summary>The bytes charged to the reserve. Guarded by the same lock.</summary>
    public long ReserveBytes { get; set; }
}
