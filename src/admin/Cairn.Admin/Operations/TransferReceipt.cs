using System.Security.Cryptography;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps.Commands;
using Cairn.Transfer;
using Google.Protobuf;

namespace Cairn.Admin.Operations;

/// <summary>
/// Proves that this user of this host has begun a transfer, that it is unfinished, and that its file has not changed
/// since. The operation's record alone does not, because another host with the same key can forge it, and a local user
/// can replace the file with a link.
/// </summary>
/// <remarks>A receipt is an empty file, whose name is a digest of everything that a resume takes from the record.</remarks>
internal sealed class TransferReceipt
{
    private const string BootIdPath = "/proc/sys/kernel/random/boot_id";
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    /// <summary>This limits what remains of transfers that were killed and never resumed.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(30);

    private readonly string _directory;
    private readonly DateTime _expiredBeforeUtc;

    /// <summary>The receipt's file, or null for a transfer that cannot be resumed, such as one through a pipe.</summary>
    private readonly string? _path;

    /// <param name="request">The transfer, with all of its options. Its file is examined now.</param>
    /// <param name="directory">The directory of the receipts.</param>
    public TransferReceipt(OperationRequest request, string directory, DateTimeOffset now)
    {
        _directory = directory;
        _expiredBeforeUtc = now.UtcDateTime - Lifetime;

        string? fileState = DescribeFile(request.File);
        if (fileState is not null)
        {
            _path = Path.Join(directory, ComputeDigest(request, fileState));
        }
    }

    public static string DefaultDirectory => Path.Join(ConfigFileLocator.StateDirectory, "transfers");

    public bool Exists => _path is not null && File.Exists(_path) && !IsExpired(_path);

    /// <summary>Creates the receipt. If that fails, the transfer still works, but its resume is refused.</summary>
    public void Create()
    {
        if (_path is null)
        {
            return;
        }

        try
        {
            Directory.CreateDirectory(_directory, OwnerOnly);
            File.WriteAllBytes(_path, []);
            foreach (string expired in Directory.GetFiles(_directory).Where(IsExpired))
            {
                File.Delete(expired);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The user may have no home directory, or a read-only one.
        }
    }

    /// <summary>Deletes the receipt, so that a forged record cannot repeat a transfer that has ended.</summary>
    public void Delete()
    {
        if (File.Exists(_path))
        {
            File.Delete(_path);
        }
    }

    private static string ComputeDigest(OperationRequest request, string fileState)
    {
        OperationRequest claim = new() { File = request.File, Options = { request.Options } };
        claim.AddOption("file-state", fileState);

        // Only an export's volume is included. A forger can redirect an import, but only to a volume of the same key,
        // which could read the intended volume too.
        if (request.Kind == OperationKind.Export)
        {
            claim.Kind = OperationKind.Export;

            // The monitors add the volume's path, which is only for display.
            claim.Volume = request.Volume?.Clone() ?? new OperationVolume();
            claim.Volume.Path = "";
        }

        return Convert.ToHexStringLower(SHA256.HashData(claim.ToByteArray()));
    }

    /// <summary>Describes the file that a path leads to, or returns null if no other process could open it again.</summary>
    private static string? DescribeFile(string path)
    {
        string? target = path.Length == 0 ? null : KernelPath.FollowLinks(path);
        if (target is null)
        {
            return null;
        }

        // An export changes a device from the start. After a reboot, the device's name may belong to another disk.
        FileModeInfo? mode = FileModeInfo.FromPath(target);
        if (mode is { IsBlockDevice: true })
        {
            return $"device {target} {File.ReadAllText(BootIdPath)}";
        }

        if (mode is { IsRegularFile: true })
        {
            FileInfo file = new(target);
            return $"file {target} {file.Length} {file.LastWriteTimeUtc.Ticks}";
        }

        return $"other {target}";
    }

    private bool IsExpired(string receipt) => File.GetLastWriteTimeUtc(receipt) < _expiredBeforeUtc;
}
