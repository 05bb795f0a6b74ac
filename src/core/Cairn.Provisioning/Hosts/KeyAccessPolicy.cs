namespace Cairn.Provisioning.Hosts;

/// <summary>
/// Decides who may read the keys on a host. The daemons can read their own keys, but only root can write them.
/// </summary>
public static class KeyAccessPolicy
{
    /// <summary>The user and the group of the OSDs.</summary>
    public const string OsdAccount = "cairn";

    /// <summary>
    /// The user and the group of the monitors. OSDs are not in this group, because with a monitor's key, a compromised
    /// OSD could gain administrator access.
    /// </summary>
    public const string MonitorAccount = "cairn-mon";

    /// <summary>Returns the access to a key file, or null if it is a client's key, which keeps its owner.</summary>
    /// <param name="isMonitorHost">Whether the host has a monitor, which needs the CA key to issue certificates.</param>
    public static KeyAccess? GetAccess(string fileName, bool isMonitorHost) =>
        fileName.Split('.')[0] switch
        {
            "mon" => new KeyAccess(MonitorAccount),
            "osd" => new KeyAccess(OsdAccount),
            "ca" => new KeyAccess(isMonitorHost ? MonitorAccount : null),
            _ => null,
        };
}

/// <summary>The access to a key that belongs to root.</summary>
/// <param name="Group">The group that may read it too, if any.</param>
public sealed record KeyAccess(string? Group);
