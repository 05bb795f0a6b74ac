using System.Globalization;

namespace Cairn.Nbd.Devices;

/// <summary>
/// The client ids of this host's past and present processes that attach disks. Each draws a new id at its start. Only one runs at a time,
/// so all earlier ones are dead, including those from before a reboot. Their volumes are taken over without asking.
/// </summary>
internal sealed class OwnProcesses
{
    private const int KeptMax = 1000;

    private readonly HashSet<ulong> _ids;

    private OwnProcesses(HashSet<ulong> ids) => _ids = ids;

    /// <summary>Records this process. Call this before it takes any volume.</summary>
    /// <param name="path">A file on this host's own disk.</param>
    /// <exception cref="IOException">The file can't be written, or is damaged.</exception>
    public static OwnProcesses Enter(string path, ulong id)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        string[] before = File.Exists(path) ? File.ReadAllLines(path) : [];
        string[] all = [.. before.TakeLast(KeptMax), id.ToString(CultureInfo.InvariantCulture)];
        // Renamed as a whole: a crash leaves the old file or the new one.
        string next = path + ".new";
        using (FileStream file = new(next, FileMode.Create))
        {
            using StreamWriter writer = new(file, leaveOpen: true);
            writer.Write(string.Join('\n', all));
            writer.Flush();
            file.Flush(flushToDisk: true);
        }

        File.Move(next, path, overwrite: true);
        return new OwnProcesses([.. all.Select(l => ulong.TryParse(l, CultureInfo.InvariantCulture, out ulong known)
            ? known
            : throw new IOException($"{path} is damaged: '{l}' is no number. Delete it, and attach the volumes with --take"))]);
    }

    public bool Contains(ulong id) => _ids.Contains(id);
}
