using System.Text.Json;
using System.Text.Json.Serialization;

namespace Cairn.Admin.Dev;

/// <summary>A cluster of local processes, as recorded in dev.json in its directory.</summary>
internal sealed record DevCluster
{
    private const string FileName = "dev.json";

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

    public DevDaemon GetDaemon(string name) =>
        Daemons.FirstOrDefault(d => d.Name == name)
        ?? throw new AdminException(
            ErrorCode.NotFound,
            $"the dev cluster in {RootDirectory} has no daemon '{name}' "
                + $"(its daemons: {string.Join(", ", Daemons.Select(d => d.Name))})"
        );

    public DevCluster WithDaemons(IEnumerable<DevDaemon> changed)
    {
        Dictionary<string, DevDaemon> byName = changed.ToDictionary(d => d.Name);
        return this with
        {
            Daemons = [.. Daemons.Select(d => byName.Remove(d.Name, out DevDaemon? now) ? now : d), .. byName.Values],
        };
    }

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
            cluster = JsonSerializer.Deserialize(File.ReadAllText(path), AdminJsonContext.Default.DevCluster);
        }
        catch (JsonException e)
        {
            throw new AdminException(ErrorCode.FileCorrupt, $"{path} is corrupt: {e.Message}");
        }

        return cluster is null || ResolvePath(cluster.RootDirectory) == ResolvePath(directory)
            ? cluster
            : throw new AdminException(
                ErrorCode.InvalidArgument,
                $"cannot use the dev cluster in {directory}: it was copied or moved from {cluster.RootDirectory}, "
                    + "and its files still refer to that directory"
            );
    }

    private static string ResolvePath(string directory)
    {
        string path = Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory));
        return Directory.Exists(path)
            ? Directory.ResolveLinkTarget(path, returnFinalTarget: true)?.FullName ?? path
            : path;
    }

    /// <summary>
    /// Locks and reloads the cluster for a command that adds a daemon. Two concurrent commands would otherwise choose
    /// the same name.
    /// </summary>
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
            throw new AdminException(
                ErrorCode.ConcurrentChange,
                $"another command is adding a daemon to the dev cluster in {RootDirectory}; try again when it has finished"
            );
        }

        return (TryLoad(RootDirectory) ?? this, lockFile);
    }

    /// <summary>Replaces the file atomically, so that a reader never sees partial contents.</summary>
    public void Save()
    {
        string path = Path.Combine(RootDirectory, FileName);
        string next = $"{path}.{Environment.ProcessId}";
        File.WriteAllText(next, JsonSerializer.Serialize(this, AdminJsonContext.Default.DevCluster) + "\n");
        File.Move(next, path, overwrite: true);
    }
}
