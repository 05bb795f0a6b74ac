using System.Globalization;

namespace Cairn.Nbd.Devices;

/// <summary>
/// The client IDs of this host's current and previous attach processes. Each generates a new ID at startup. Only one runs at a time, so all
/// earlier ones are dead, including those from before a reboot, and their locks are taken over without confirmation.
/// </summary>
internal sealed class LocalClientIdSet
{
    private const int MaxRetained = 1000;

    private readonly HashSet<ulong> _ids;

    private LocalClientIdSet(HashSet<ulong> ids) => _ids = ids;

    /// <summary>Records this process. Call this before it acquires any lock.</summary>
    /// <param name="path">A file on this host's local disk.</param>
    /// <exception cref="IOException">The file cannot be written or is corrupt.</exception>
    public static LocalClientIdSet Register(string path, ulong id)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        string[] before = File.Exists(path) ? File.ReadAllLines(path) : [];
        string[] all = [.. before.TakeLast(MaxRetained), id.ToString(CultureInfo.InvariantCulture)];
        // Replace the file atomically, so that a crash leaves either the old or the new one.
        string temporaryPath = path + ".new";
        using (FileStream file = new(temporaryPath, FileMode.Create))
        {
            using StreamWriter writer = new(file, leaveOpen: true);
            writer.Write(string.Join('\n', all));
            writer.Flush();
            file.Flush(flushToDisk: true);
        }

        File.Move(temporaryPath, path, overwrite: true);
        return new LocalClientIdSet([.. all.Select(l => ulong.TryParse(l, CultureInfo.InvariantCulture, out ulong known)
            ? known
            : throw new IOException(
                $"{path} is corrupt: '{l}' is not a number. Delete the file and attach the volumes with --break-lock"))]);
    }

    public bool Contains(ulong id) => _ids.Contains(id);
}
