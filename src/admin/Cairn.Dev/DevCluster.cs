using System.Runtime.InteropServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Dev;

/// <summary>A cluster of local processes, as recorded in dev.json in its directory.</summary>
internal sealed record DevCluster
{
    private const string FileName = "dev.json";
    private const int OpenReadOnlyCloseOnExec = 0x80000;
    private const int LockExclusive = 2;

    [JsonPropertyName("folder")]
    public required string RootDirectory { get; init; }

    public required Guid Fsid { get; init; }

    /// <summary>Whether `cairn dev up` chose the directory, in which case `dev down` removes it.</summary>
    [JsonPropertyName("owns_folder")]
    public bool OwnsDirectory { get; init; }

    /// <summary>The daemons: monitors first, then OSDs, each sorted by ID.</summary>
    public IReadOnlyList<DevDaemon> Daemons { get; init; } = [];

    public string ConfPath => Path.Combine(RootDirectory, "cairn.conf");

    public IEnumerable<DevDaemon> Monitors => Daemons.Where(d => d.IsMonitor);

    public IEnumerable<DevDaemon> Osds => Daemons.Where(d => !d.IsMonitor && !d.IsService);

    public bool Has(string name) => Daemons.Any(d => d.Name == name);

    public string GetLogPath(DevDaemon daemon) => Path.Combine(RootDirectory, "log", daemon.Name + ".log");

    public string GetDataDirectory(DevDaemon daemon) => Path.Combine(RootDirectory, daemon.Name);

    public DevDaemon GetDaemon(string name)
    {
        DevDaemon? daemon = Daemons.FirstOrDefault(d => d.Name == name);
        if (daemon is null)
        {
            string names = string.Join(", ", Daemons.Select(d => d.Name));
            throw new AdminException(
                ErrorCode.NotFound,
                $"the dev cluster in {RootDirectory} has no daemon '{name}' (its daemons: {names})"
            );
        }

        return daemon;
    }

    /// <summary>
    /// Returns a copy in which the given daemons replace those with the same names. New daemons are added at the end.
    /// </summary>
    public DevCluster WithDaemons(IEnumerable<DevDaemon> changed)
    {
        Dictionary<string, DevDaemon> unplaced = changed.ToDictionary(d => d.Name);
        List<DevDaemon> daemons = [];
        foreach (DevDaemon existing in Daemons)
        {
            unplaced.Remove(existing.Name, out DevDaemon? replacement);
            daemons.Add(replacement ?? existing);
        }

        return this with
        {
            Daemons = [.. daemons, .. unplaced.Values],
        };
    }

    /// <summary>Loads the cluster in a directory, or returns null if there is none.</summary>
    public static DevCluster? TryLoad(string directory)
    {
        string path = Path.Combine(directory, FileName);
        if (!File.Exists(path))
        {
            return null;
        }

        DevCluster? cluster;
        try
        {
            cluster = JsonSerializer.Deserialize(File.ReadAllText(path), DevJsonContext.Default.DevCluster);
        }
        catch (JsonException e)
        {
            throw new AdminException(ErrorCode.FileCorrupt, $"{path} is corrupt: {e.Message}");
        }

        if (cluster is not null && ResolvePath(cluster.RootDirectory) != ResolvePath(directory))
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"cannot use the dev cluster in {directory}: it was copied or moved from {cluster.RootDirectory}, "
                    + "and its files still refer to that directory"
            );
        }

        return cluster;
    }

    private static string ResolvePath(string directory)
    {
        string path = Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory));
        if (!Directory.Exists(path))
        {
            return path;
        }

        FileSystemInfo? linkTarget = Directory.ResolveLinkTarget(path, returnFinalTarget: true);
        return linkTarget?.FullName ?? path;
    }

    /// <summary>
    /// Locks and reloads the cluster for a command that adds a daemon. Two concurrent commands would otherwise choose
    /// the same name.
    /// </summary>
    /// <returns>The cluster as it is now recorded, and the lock, which the caller disposes.</returns>
    public (DevCluster Cluster, IDisposable Lock) LockAndReload()
    {
        FileStream lockFile;
        try
        {
            lockFile = new FileStream(
                Path.Combine(RootDirectory, "dev.lock"),
                FileMode.OpenOrCreate,
                FileAccess.ReadWrite,
                FileShare.None
            );
        }
        catch (IOException e) when (e is not FileNotFoundException and not DirectoryNotFoundException)
        {
            // FileShare.None makes the open fail while another process has the file open.
            throw new AdminException(
                ErrorCode.ConcurrentChange,
                $"another command is adding a daemon to the dev cluster in {RootDirectory}; "
                    + "try again when it has finished"
            );
        }

        DevCluster reloaded = TryLoad(RootDirectory) ?? this;
        return (reloaded, lockFile);
    }

    /// <summary>
    /// Changes the cluster as it is now recorded, and saves the result. Concurrent commands take turns, so that none
    /// overwrites the processes that another one has started.
    /// </summary>
    public DevCluster Update(Func<DevCluster, DevCluster> change)
    {
        int descriptor = Libc.open(RootDirectory, OpenReadOnlyCloseOnExec, mode: 0);
        using SafeFileHandle directory = new(descriptor, ownsHandle: true);
        if (directory.IsInvalid || Libc.flock(directory, LockExclusive) != 0)
        {
            throw new IOException($"cannot lock {RootDirectory}: {Marshal.GetLastPInvokeErrorMessage()}");
        }

        DevCluster updated = change(TryLoad(RootDirectory) ?? this);
        updated.Save();
        return updated;
    }

    /// <summary>Replaces the file atomically, so that a reader never sees partial contents.</summary>
    public void Save()
    {
        string path = Path.Combine(RootDirectory, FileName);
        string temporaryPath = $"{path}.{Environment.ProcessId}";
        string json = JsonSerializer.Serialize(this, DevJsonContext.Default.DevCluster);
        File.WriteAllText(temporaryPath, json + "\n");
        File.Move(temporaryPath, path, overwrite: true);
    }
}
