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

    /// <summary>
    /// Adds this process's ID to the file, and returns all IDs in it. Call this before the process acquires any lock.
    /// </summary>
    /// <param name="path">A file on this host's local disk.</param>
    /// <exception cref="IOException">The file cannot be written or is corrupt.</exception>
    public static LocalClientIdSet Register(string path, ulong id)
    {
        Directory.CreateDirectory(
            Path.GetDirectoryName(path)!,
            UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
        );

        List<ulong> earlierIds = File.Exists(path) ? ReadIds(path) : [];
        ulong[] ids = [.. earlierIds.TakeLast(MaxRetained), id];
        WriteIds(path, ids);
        return new LocalClientIdSet([.. ids]);
    }

    public bool Contains(ulong id) => _ids.Contains(id);

    /// <summary>Reads the file, which has one ID in each line.</summary>
    /// <exception cref="IOException">The file cannot be trusted, or has an invalid line.</exception>
    private static List<ulong> ReadIds(string path)
    {
        using SafeFileHandle file = UntrustedFile.TryOpenOwn(path) ?? throw CreateCorruptException(path);
        byte[] buffer = new byte[MaxFileBytes];
        int length = RandomAccess.Read(file, buffer, fileOffset: 0);
        string text = Encoding.ASCII.GetString(buffer, 0, length);

        List<ulong> ids = [];
        foreach (string line in text.Split('\n', StringSplitOptions.RemoveEmptyEntries))
        {
            if (!ulong.TryParse(line, CultureInfo.InvariantCulture, out ulong id))
            {
                throw CreateCorruptException(path);
            }

            ids.Add(id);
        }

        return ids;
    }

    /// <summary>Replaces the file atomically, so that a crash leaves either the old or the new one.</summary>
    private static void WriteIds(string path, ulong[] ids)
    {
        // The temporary file is deleted and then opened with CreateNew, because that mode does not follow links.
        string temporaryPath = path + ".new";
        File.Delete(temporaryPath);
        using (FileStream file = new(temporaryPath, FileMode.CreateNew))
        {
            using StreamWriter writer = new(file, leaveOpen: true);
            writer.Write(string.Join('\n', ids));
            writer.Flush();
            file.Flush(flushToDisk: true);
        }

        File.Move(temporaryPath, path, overwrite: true);
        DirectorySync.SyncParent(path);
    }

    private static IOException CreateCorruptException(string path) =>
        new(
            $"{path} is corrupt or is not a regular file owned by this user. "
                + "Delete it and attach the volumes with --break-lock"
        );
}
