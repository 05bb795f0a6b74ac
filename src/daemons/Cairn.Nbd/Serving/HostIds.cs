using System.Security.Cryptography;
using System.Text;

namespace Cairn.Nbd.Serving;

/// <summary>The IDs of this host, from which the endpoints and the origins of its guests are derived.</summary>
internal static class HostIds
{
    private const int IdBytes = 16;

    public static string BootId => field ??= File.ReadAllText("/proc/sys/kernel/random/boot_id").Trim();

    public static string MachineId =>
        field ??= File.Exists("/etc/machine-id") ? File.ReadAllText("/etc/machine-id").Trim() : "";

    /// <summary>Identifies this host across reboots. Only a host without a machine ID depends on its name.</summary>
    public static string HostId => MachineId.Length > 0 ? MachineId : Environment.MachineName;

    /// <summary>The ID of each writer is in the cluster map, so it is kept short.</summary>
    public static string Hash(params string[] fields)
    {
        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\0', fields)));
        return Convert.ToHexStringLower(hash.AsSpan(0, IdBytes));
    }
}
