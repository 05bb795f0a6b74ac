using System.Security.Cryptography;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps.Commands;
using Cairn.Transfer;
using Google.Protobuf;

namespace Cairn.Admin.Operations;

/// <summary>
/// Proves that this user of this host has begun the operation of a transfer, and that its file has not changed since.
/// The operation's record alone does not, because another host with the same key can forge it, and a local user can
/// replace the file with a link.
/// </summary>
/// <remarks>
/// A receipt is a file whose name is a digest of everything that a resume takes from the record. It contains the
/// operation's ID, so it is worthless once that operation has ended. It does not guard against a change during the
/// resume: a directory to which others can write is then exactly as unsafe as it was for the original command.
/// </remarks>
internal sealed class TransferReceipt
{
    /// <summary>The content of a receipt while the monitors have not yet reported the operation's ID.</summary>
    private const string Pending = "pending";

    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    /// <summary>This limits what remains of transfers that have never completed.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(30);

    private readonly string _directory;
    private readonly DateTime _expiredBeforeUtc;

    /// <summary>The receipt's file, or null for a transfer that cannot be resumed, such as one through a pipe.</summary>
    private readonly string? _path;

    private bool _hasBegun;

    /// <param name="request">The transfer, with all of its options. Its file is examined now.</param>
    /// <param name="cluster">The cluster's ID, because operation IDs are unique only within it.</param>
    /// <param name="directory">The directory of the receipts.</param>
    public TransferReceipt(OperationRequest request, Guid cluster, string directory, DateTimeOffset now)
    {
        _directory = directory;
        _expiredBeforeUtc = now.UtcDateTime - Lifetime;

        string? fileState = DescribeFile(request.File);
        if (fileState is not null)
        {
            _path = Path.Join(directory, ComputeDigest(request, cluster, fileState));
        }
    }

    public static string DefaultDirectory => Path.Join(ConfigFileLocator.StateDirectory, "transfers");

    /// <summary>Whether the receipt allows this operation to be resumed.</summary>
    public bool Admits(ulong operation)
    {
        string? content = Read();
        return content == Pending || content == $"{operation}";
    }

    /// <summary>Runs the transfer, and keeps the receipt unless it succeeds.</summary>
    /// <param name="transfer">It must call <see cref="OnBegun"/> as soon as it has an operation.</param>
    public async Task<T> RunAsync<T>(Func<Task<T>> transfer)
    {
        // The process may be killed when the monitors have recorded the operation, but have not replied yet.
        string? previous = Read();
        Write(Pending);
        try
        {
            T result = await transfer();
            Write(content: null);
            return result;
        }
        catch when (!_hasBegun)
        {
            // The operation of an earlier attempt may still have to be resumed.
            Write(previous);
            throw;
        }
    }

    /// <summary>Restricts the receipt to the operation that the transfer has begun.</summary>
    public void OnBegun(ulong operation)
    {
        _hasBegun = true;
        Write($"{operation}");
    }

    /// <summary>Returns the content of the receipt, or null if there is no valid one.</summary>
    private string? Read()
    {
        try
        {
            bool isValid = File.Exists(_path) && IsDirectoryTrusted() && !IsExpired(_path);
            return isValid ? File.ReadAllText(_path!) : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Stores the receipt. If that fails, the transfer still works, but its resume is refused.</summary>
    /// <param name="content">The content, or null to delete the receipt.</param>
    private void Write(string? content)
    {
        // The directory is relative if the user has no home directory.
        if (_path is null || !Path.IsPathRooted(_directory))
        {
            return;
        }

        try
        {
            Directory.CreateDirectory(_directory, OwnerOnly);
            if (!IsDirectoryTrusted())
            {
                return;
            }

            DeleteExpiredReceipts();
            if (content is null)
            {
                File.Delete(_path);
            }
            else
            {
                File.WriteAllText(_path, content);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The home directory may be read-only or full.
        }
    }

    /// <summary>Another user could plant receipts in a directory or behind a link that belongs to that user.</summary>
    private bool IsDirectoryTrusted() =>
        Path.IsPathRooted(_directory) && FileStatus.GetOwner(_directory) == Libc.geteuid();

    private void DeleteExpiredReceipts()
    {
        foreach (string file in Directory.GetFiles(_directory))
        {
            string name = Path.GetFileName(file);
            bool isReceipt = name.Length == 2 * SHA256.HashSizeInBytes && name.All(char.IsAsciiHexDigitLower);
            if (isReceipt && IsExpired(file))
            {
                File.Delete(file);
            }
        }
    }

    private static string ComputeDigest(OperationRequest request, Guid cluster, string fileState)
    {
        OperationRequest claim = new() { File = request.File, Options = { request.Options } };
        claim.AddOption("cluster", $"{cluster}");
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

    /// <summary>Describes the file that a path leads to, or returns null unless it is a regular file or absent.</summary>
    private static string? DescribeFile(string path)
    {
        string? target = path.Length == 0 ? null : KernelPath.FollowLinks(path);
        if (target is null)
        {
            return null;
        }

        FileModeInfo? mode = FileModeInfo.FromPath(target);
        if (mode is null)
        {
            return $"absent {target}";
        }

        // A device's name may belong to another disk by now, and anyone could be reading a pipe.
        if (!mode.Value.IsRegularFile)
        {
            return null;
        }

        FileInfo file = new(target);
        return $"file {target} {file.Length} {file.LastWriteTimeUtc.Ticks}";
    }

    private bool IsExpired(string receipt) => File.GetLastWriteTimeUtc(receipt) < _expiredBeforeUtc;
}
