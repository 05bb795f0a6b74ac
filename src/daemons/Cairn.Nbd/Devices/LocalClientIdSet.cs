using System.Globalization;
using System.Text;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Devices;

/// <summary>
/// The client IDs of this host's current and previous attach processes. Each generates a new ID at startup. Only one
/// runs at a time, so all earlier ones are dead, including those from before a reboot, and their locks are taken over
/// without confirmation.
/// </summary>
internal sealed class LocalClientIdSet
{
    private const int MaxRetained = 1000;
    private const int MaxFileBytes = 32 * MaxRetained;

    private readonly HashSet<ulong> _ids;

    private LocalClientIdSet(HashSet<ulong> ids) => _ids = ids;

    /// <summary>Records this process. Call this before it acquires any lock.</summary>
    /// <param name="path">A file on this host's local disk.</param>
    /// <exception cref="IOException">The file cannot be written or is corrupt.</exception>
    public static LocalClientIdSet Register(string path, ulong id)
    {
        Directory.CreateDirectory(
            Path.GetDirectoryName(path)!,
            UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
        );
        IEnumerable<ulong> before = File.Exists(path)
            ? Read(path)?.Select(known => known ?? throw CreateCorruptException(path))
                ?? throw CreateCorruptException(path)
            : [];
        ulong[] all = [.. before.TakeLast(MaxRetained), id];
        // Replace the file atomically, so that a crash leaves either the old or the new one. CreateNew does not follow
        // links.
        string temporaryPath = path + ".new";
        File.Delete(temporaryPath);
        using (FileStream file = new(temporaryPath, FileMode.CreateNew))
        {
            using StreamWriter writer = new(file, leaveOpen: true);
            writer.Write(string.Join('\n', all));
            writer.Flush();
            file.Flush(flushToDisk: true);
        }

        File.Move(temporaryPath, path, overwrite: true);
        DirectorySync.SyncParent(path);
        return new LocalClientIdSet([.. all]);
    }

    public bool Contains(ulong id) => _ids.Contains(id);

    /// <returns>
    /// The ID in each line, or null for an invalid line. The result is null if there is no file that can be trusted.
    /// </returns>
    private static IEnumerable<ulong?>? Read(string path)
    {
        using SafeFileHandle? file = UntrustedFile.TryOpenOwn(path);
        byte[] buffer = new byte[MaxFileBytes];
        return file is null
            ? null
            : Encoding
                .ASCII.GetString(buffer, 0, RandomAccess.Read(file, buffer, 0))
                .Split('\n', StringSplitOptions.RemoveEmptyEntries)
                .Select(static line =>
                    ulong.TryParse(line, CultureInfo.InvariantCulture, out ulong id) ? id : (ulong?)null
                );
    }

    private static IOException CreateCorruptException(string path) =>
        new(
            $"{path} is corrupt or is not a regular file owned by this user. "
                + "Delete it and attach the volumes with --break-lock"
        );
}
