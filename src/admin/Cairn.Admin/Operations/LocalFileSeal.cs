using System.Security.Cryptography;
using System.Text;
using Cairn.Maps.Commands;
using Cairn.Transfer;

namespace Cairn.Admin.Operations;

/// <summary>
/// Proves that the file of an operation was chosen on this host. The record's host name does not, because another host
/// with the same key can forge it, and could then have any file read or overwritten by a resume.
/// </summary>
internal static class LocalFileSeal
{
    private const string OptionName = "file-seal";
    private const string MachineIdPath = "/etc/machine-id";
    private const string BootIdPath = "/proc/sys/kernel/random/boot_id";

    public static void Add(OperationRequest request)
    {
        if (request.File.Length > 0)
        {
            request.AddOption(OptionName, Compute(request));
        }
    }

    public static bool IsValid(OperationRequest request) => request.FindOption(OptionName) == Compute(request);

    private static string Compute(OperationRequest request)
    {
        string access = request.Kind == OperationKind.Export ? "write" : "read";
        byte[] claim = Encoding.UTF8.GetBytes($"{access} {request.File}");
        return Convert.ToHexStringLower(HMACSHA256.HashData(ReadKey(request.File), claim));
    }

    /// <summary>After a reboot, a device's name may belong to another disk, so its seal lasts only until then.</summary>
    private static byte[] ReadKey(string file)
    {
        bool isDevice = FileModeInfo.FromPath(file) is { IsBlockDevice: true };
        string machineId = File.Exists(MachineIdPath) ? File.ReadAllText(MachineIdPath).Trim() : "";
        bool hasMachineId = Guid.TryParse(machineId, out _);
        return Encoding.UTF8.GetBytes(hasMachineId && !isDevice ? machineId : File.ReadAllText(BootIdPath));
    }
}
