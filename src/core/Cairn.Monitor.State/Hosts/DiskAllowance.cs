namespace Cairn.Monitor.State.Hosts;

/// <summary>An administrator's permission for the key of a host to create new OSDs.</summary>
/// <param name="Disks">The number of OSDs that are left.</param>
/// <param name="UntilMs">When the permission expires, in cluster time.</param>
public sealed record DiskAllowance(string Host, uint Disks, long UntilMs)
{
    public bool IsUsable(long clockMs) => Disks > 0 && clockMs < UntilMs;
}
