using Cairn.Common;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// A monitor's folder. It holds the Raft log and snapshots, and names its owner so that it can't be mistaken for another's.
/// </summary>
internal static class MonitorDirectory
{
    /// <summary>This exists at the root of a disk with its own file system.</summary>
    public const string LostAndFound = "lost+found";

    private const string FsidFile = "fsid";
    private const string NameFile = "name";

    /// <summary>This file exists until the monitor has the cluster's state.</summary>
    private const string NewFile = "new";

    /// <summary>This file exists until a new cluster has its first map.</summary>
    private const string FounderFile = "new-cluster";

    /// <summary>Makes the folder of a new monitor.</summary>
    /// <param name="isFounder">The cluster is new as well. This can also be declared later, while the folder has no state yet.</param>
    /// <exception cref="StartException">There is something in it already, or it can't be written.</exception>
    public static void Create(string path, Guid fsid, string name, bool isFounder)
    {
        try
        {
            bool isThere = isFounder && IsNew(path) && File.Exists(Path.Combine(path, FsidFile));
            IEnumerable<string?> files = Directory.Exists(path) ? Directory.EnumerateFileSystemEntries(path).Select(Path.GetFileName) : [];
            // An interrupted attempt leaves only these files, and is simply started again.
            if (!isThere && files.Any(static f => f is not (NameFile or NewFile or FounderFile or LostAndFound)))
            {
                throw new StartException(ErrorCode.NotEmpty, $"{path} is in use: it is not empty. Nothing was changed.");
            }

            Directory.CreateDirectory(path);
            if (isFounder)
            {
                Write(Path.Combine(path, FounderFile), "This monitor may make its cluster's first map. It removes this file itself.");
            }

            if (isThere)
            {
                return;
            }

            Write(
                Path.Combine(path, NewFile),
                "Until this monitor knows what the cluster knows, it does not stand for election. It removes this file itself.");
            SetOwner(path, fsid, name);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StartException(ErrorCode.IoError, $"can't make {path}: {e.Message}");
        }
    }

    /// <summary>Gives a running monitor a new, empty folder, as if it had lost its disk.</summary>
    /// <returns>The path that the old folder was moved to.</returns>
    public static string BeginAnew(string path, Guid fsid, string name, DateTimeOffset now)
    {
        string made = FolderSwap.EmptyPlace(path, "made");
        Create(made, fsid, name, isFounder: false);
        return FolderSwap.Replace(path, made, now)!;
    }

    /// <summary>Records the folder's owner. Do this last, because a folder with an fsid counts as complete.</summary>
    public static void SetOwner(string path, Guid fsid, string name)
    {
        Write(Path.Combine(path, NameFile), EntityName.Monitor(name).ToString());
        Write(Path.Combine(path, FsidFile), fsid.ToString());
    }

    /// <summary>Whether this is the file that marks a folder as complete.</summary>
    public static bool IsOwnersMark(string file) => Path.GetFileName(file) == FsidFile;

    /// <summary>Checks that the folder is this monitor's, of this cluster.</summary>
    /// <exception cref="StartException">It is not.</exception>
    public static void Check(string path, Guid fsid, string name)
    {
        string fsidPath = Path.Combine(path, FsidFile);
        try
        {
            if (!File.Exists(fsidPath))
            {
                throw new StartException(
                    ErrorCode.StoreNotFound,
                    $"{path} is no monitor's folder: is its disk mounted? Only a new monitor's is made, by cairn-mon mkfs --id {name}");
            }

            string foundFsid = File.ReadAllText(fsidPath).Trim();
            if (foundFsid != fsid.ToString())
            {
                throw new StartException(
                    ErrorCode.WrongCluster, $"{path} belongs to cluster {foundFsid}, the configuration is of cluster {fsid}");
            }

            string foundName = File.ReadAllText(Path.Combine(path, NameFile)).Trim();
            if (foundName != EntityName.Monitor(name).ToString())
            {
                throw new StartException(ErrorCode.StoreMismatch, $"{path} belongs to {foundName}, not to mon.{name}");
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StartException(ErrorCode.IoError, $"can't read {path}: {e.Message}");
        }
    }

    /// <summary>The mark of a monitor that has not had the cluster's state since its folder was made.</summary>
    public static string NewFileOf(string path) => Path.Combine(path, NewFile);

    public static bool IsNew(string path) => File.Exists(NewFileOf(path));

    public static void SetSettled(string path) => File.Delete(NewFileOf(path));

    /// <summary>Whether somebody has declared the cluster new. If not, a missing map means that it was lost.</summary>
    public static bool MayFound(string path) => File.Exists(Path.Combine(path, FounderFile));

    public static void SetFounded(string path) => File.Delete(Path.Combine(path, FounderFile));

    private static void Write(string path, string line)
    {
        using FileStream file = new(path, FileMode.Create, FileAccess.Write);
        file.Write(System.Text.Encoding.UTF8.GetBytes(line + "\n"));
        file.Flush(flushToDisk: true);
    }
}
