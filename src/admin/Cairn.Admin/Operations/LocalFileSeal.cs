using System.Security.Cryptography;
using System.Text;
using Cairn.Linux;
using Cairn.Maps.Commands;
using Cairn.Transfer;
using Google.Protobuf;

namespace Cairn.Admin.Operations;

/// <summary>
/// Proves that this host has chosen the file of a transfer, and that the file has not changed since. The record alone
/// does not, because another host with the same key can forge it, and a local user can replace the file with a link.
/// </summary>
internal static class LocalFileSeal
{
    private const string OptionName = "file-seal";
    private const string MachineIdPath = "/etc/machine-id";
    private const string BootIdPath = "/proc/sys/kernel/random/boot_id";

    /// <summary>Seals a request, which must already have all of its options.</summary>
    public static void Add(OperationRequest request)
    {
        if (request.File.Length > 0)
        {
            request.AddOption(OptionName, Compute(request));
        }
    }

    public static bool IsValid(OperationRequest request)
    {
        try
        {
            return request.FindOption(OptionName) == Compute(request);
        }
        catch (IOException)
        {
            // The path could be resolved when it was sealed, so something has changed.
            return false;
        }
    }

    private static string Compute(OperationRequest request)
    {
        OperationRequest claim = new() { File = request.File };
        claim.Options.AddRange(request.Options.Where(static option => option.Name != OptionName));
        claim.AddOption("file-state", DescribeFile(request.File));

        // The volume of an import is not sealed: a forger gets only the content that its key has already been sent.
        if (request.Kind == OperationKind.Export)
        {
            claim.Kind = OperationKind.Export;

            // The monitors add the volume's path, which is only for display.
            claim.Volume = request.Volume?.Clone() ?? new OperationVolume();
            claim.Volume.Path = "";
        }

        byte[] seal = HMACSHA256.HashData(ReadKey(request.File), claim.ToByteArray());
        return Convert.ToHexStringLower(seal);
    }

    /// <summary>
    /// Describes the file that a path leads to. An export changes a regular file when it completes, so its seal cannot
    /// be replayed afterward. It writes to a device from the start, so a device is described by its name alone.
    /// </summary>
    private static string DescribeFile(string path)
    {
        string target = KernelPath.FollowLinks(path) ?? "";
        bool isRegularFile = FileModeInfo.FromPath(target) is { IsRegularFile: true };
        long modified = isRegularFile ? File.GetLastWriteTimeUtc(target).Ticks : 0;
        return $"{modified} {target}";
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
