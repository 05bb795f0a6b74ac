using Cairn.Common;
using Cairn.Linux;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// A monitor's data directory. It contains the Raft log and snapshots, and records its owner so that it cannot be
/// mistaken for another monitor's.
/// </summary>
internal static class MonitorDirectory
{
    /// <summary>The directory that exists at the root of a dedicated file system.</summary>
    public const string LostAndFound = "lost+found";

    private const string FsidFile = "fsid";
    private const string NameFile = "name";

    /// <summary>The marker file that exists until the monitor has received the cluster's state.</summary>
    private const string NewFile = "new";

    /// <summary>The marker file that exists until a new cluster has its first map.</summary>
    private const string NewClusterFile = "new-cluster";

    /// <summary>
    /// Creates the data directory of a new monitor, with its identity and with marker files that record that the
    /// monitor, and possibly the cluster, is new.
    /// </summary>
    /// <param name="isNewCluster">
    /// Whether the cluster is new as well. This can also be declared later, as long as the directory has no state.
    /// </param>
    /// <exception cref="MonitorStartupException">The directory is not empty or cannot be written.</exception>
    public static void Create(string path, Guid fsid, string name, bool isNewCluster)
    {
        try
        {
            // There are two valid cases. Either the directory is empty and gets all files, or it belongs to a monitor
            // that has no state yet and only gets the marker for a new cluster.
            bool onlyAddsClusterMarker =
                isNewCluster && IsNewMonitor(path) && File.Exists(Path.Combine(path, FsidFile));
            bool isEmpty = IsEmptyExceptForLeftovers(path);
            if (!onlyAddsClusterMarker && !isEmpty)
            {
                throw new MonitorStartupException(
                    ErrorCode.NotEmpty,
                    $"cannot create a monitor in {path}: the directory is not empty; nothing was changed"
                );
            }

            Directory.CreateDirectory(path);
            if (isNewCluster)
            {
                WriteNewClusterMarker(path);
            }

            if (onlyAddsClusterMarker)
            {
                return; // The directory already has the remaining files.
            }

            WriteNewMonitorMarker(path);

            // The identity is written last, because it marks the directory as complete.
            WriteIdentity(path, fsid, name);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new MonitorStartupException(ErrorCode.IoError, $"cannot create {path}: {e.Message}");
        }
    }

    private static void WriteNewMonitorMarker(string path)
    {
        WriteDurably(
            Path.Combine(path, NewFile),
            "This file prevents the monitor from standing for election until it has caught up with the cluster. "
                + "It is removed automatically."
        );
    }

    private static void WriteNewClusterMarker(string path)
    {
        WriteDurably(
            Path.Combine(path, NewClusterFile),
            "This file allows the monitor to create the first map of a new cluster. " + "It is removed automatically."
        );
    }

    /// <summary>Resets the data directory of a running monitor, as if it had lost its disk.</summary>
    /// <returns>The path that the old contents were moved to.</returns>
    public static string Reset(string path, Guid fsid, string name, DateTimeOffset now)
    {
        string staged = DataDirectoryReplacer.GetScratchPath(path, "made");
        Create(staged, fsid, name, isNewCluster: false);
        return DataDirectoryReplacer.Replace(path, staged, now)!;
    }

    /// <summary>
    /// Records the directory's owner. This must be done last, because a directory with an fsid is considered complete.
    /// </summary>
    public static void WriteIdentity(string path, Guid fsid, string name)
    {
        WriteDurably(Path.Combine(path, NameFile), EntityName.Monitor(name).ToString());
        WriteDurably(Path.Combine(path, FsidFile), fsid.ToString());
    }

    /// <summary>Whether this is the file that marks a directory as complete.</summary>
    public static bool IsFsidFile(string file) => Path.GetFileName(file) == FsidFile;

    /// <summary>Checks that the directory belongs to this monitor and this cluster.</summary>
    /// <exception cref="MonitorStartupException">
    /// The directory is uninitialized or unreadable, or belongs to another monitor or cluster.
    /// </exception>
    public static void ValidateIdentity(string path, Guid fsid, string name)
    {
        string fsidPath = Path.Combine(path, FsidFile);
        try
        {
            if (!File.Exists(fsidPath))
            {
                throw new MonitorStartupException(
                    ErrorCode.StoreNotFound,
                    $"{path} is not a monitor data directory; check that its disk is mounted, "
                        + $"or run 'cairn-mon mkfs --id {name}' if this is a new monitor"
                );
            }

            string foundFsid = File.ReadAllText(fsidPath).Trim();
            if (foundFsid != fsid.ToString())
            {
                throw new MonitorStartupException(
                    ErrorCode.WrongCluster,
                    $"{path} belongs to cluster {foundFsid}, but the configuration specifies cluster {fsid}"
                );
            }

            string foundName = File.ReadAllText(Path.Combine(path, NameFile)).Trim();
            if (foundName != EntityName.Monitor(name).ToString())
            {
                throw new MonitorStartupException(
                    ErrorCode.StoreMismatch,
                    $"{path} belongs to {foundName}, not to mon.{name}"
                );
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new MonitorStartupException(ErrorCode.IoError, $"cannot read {path}: {e.Message}");
        }
    }

    /// <summary>
    /// Returns the path of the file that marks a monitor as not having received the cluster's state yet.
    /// </summary>
    public static string GetNewMonitorMarkerPath(string path) => Path.Combine(path, NewFile);

    public static bool IsNewMonitor(string path) => File.Exists(GetNewMonitorMarkerPath(path));

    public static void ClearNewMonitorMarker(string path) => File.Delete(GetNewMonitorMarkerPath(path));

    /// <summary>
    /// Whether an administrator has declared the cluster new. If not, a missing map means that it was lost.
    /// </summary>
    public static bool CanBootstrap(string path) => File.Exists(Path.Combine(path, NewClusterFile));

    public static void ClearNewClusterMarker(string path) => File.Delete(Path.Combine(path, NewClusterFile));

    /// <summary>
    /// Whether the directory is missing, or holds only lost+found and the files that an interrupted
    /// <see cref="Create"/> leaves. Such an attempt can simply be repeated.
    /// </summary>
    private static bool IsEmptyExceptForLeftovers(string path)
    {
        if (!Directory.Exists(path))
        {
            return true;
        }

        IEnumerable<string?> names = Directory.EnumerateFileSystemEntries(path).Select(Path.GetFileName);
        return names.All(static name => name is NameFile or NewFile or NewClusterFile or LostAndFound);
    }

    private static void WriteDurably(string path, string line)
    {
        using FileStream file = new(path, FileMode.Create, FileAccess.Write);
        file.Write(System.Text.Encoding.UTF8.GetBytes(line + "\n"));
        file.Flush(flushToDisk: true);
        DirectorySync.SyncParent(path);
    }
}
