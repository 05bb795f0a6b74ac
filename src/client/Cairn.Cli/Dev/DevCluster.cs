using System.Text.Json;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Dev;

/// <summary>A cluster of processes on this machine, as its folder's dev.json records it.</summary>
internal sealed record DevCluster
{
    private const string FileName = "dev.json";

    public required string Folder { get; init; }

    public required Guid Fsid { get; init; }

    /// <summary>Whether `cairn dev up` chose the folder; then `dev down` removes it.</summary>
    public bool OwnsFolder { get; init; }

    /// <summary>Monitors first, each kind by id.</summary>
    public IReadOnlyList<DevDaemon> Daemons { get; init; } = [];

    public string ConfPath => Path.Combine(Folder, "cairn.conf");

    public IEnumerable<DevDaemon> Monitors => Daemons.Where(d => d.IsMonitor);

    public IEnumerable<DevDaemon> Osds => Daemons.Where(d => !d.IsMonitor);

    public string LogOf(DevDaemon daemon) => Path.Combine(Folder, "log", daemon.Name + ".log");

    public string DataOf(DevDaemon daemon) => Path.Combine(Folder, daemon.Name);

    public DevDaemon Find(string name) => Daemons.FirstOrDefault(d => d.Name == name)
        ?? throw new CliException(
            ErrorCode.NotFound, $"the dev cluster in {Folder} has no '{name}': it has {string.Join(", ", Daemons.Select(d => d.Name))}");

    public DevCluster With(IEnumerable<DevDaemon> changed)
    {
        Dictionary<string, DevDaemon> byName = changed.ToDictionary(d => d.Name);
        return this with
        {
            Daemons = [.. Daemons.Select(d => byName.Remove(d.Name, out DevDaemon? now) ? now : d), .. byName.Values],
        };
    }

    public static DevCluster? TryLoad(string folder)
    {
        string path = Path.Combine(folder, FileName);
        if (!File.Exists(path))
        {
            return null;
        }

        DevCluster? cluster;
        try
        {
            cluster = JsonSerializer.Deserialize(File.ReadAllText(path), CliJson.Default.DevCluster);
        }
        catch (JsonException e)
        {
            throw new CliException(ErrorCode.FileCorrupt, $"{path} is damaged: {e.Message}");
        }

        return cluster is null || RealPath(cluster.Folder) == RealPath(folder)
            ? cluster
            : throw new CliException(
                ErrorCode.InvalidArgument,
                $"{folder} is a copy of the dev cluster in {cluster.Folder}, or was moved from there: its files name that folder");
    }

    private static string RealPath(string folder)
    {
        string path = Path.TrimEndingDirectorySeparator(Path.GetFullPath(folder));
        return Directory.Exists(path) ? Directory.ResolveLinkTarget(path, returnFinalTarget: true)?.FullName ?? path : path;
    }

    /// <summary>Locks and reloads the cluster for a command that adds a daemon. Two at once would choose the same name.</summary>
    public (DevCluster Cluster, IDisposable Turn) TakeTurn()
    {
        FileStream turn;
        try
        {
            turn = new FileStream(Path.Combine(Folder, "dev.lock"), FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
        }
        catch (IOException e) when (e is not FileNotFoundException and not DirectoryNotFoundException)
        {
            throw new CliException(
                ErrorCode.ConcurrentChange,
                $"another command is adding a daemon to the dev cluster in {Folder}: try again when it is done");
        }

        return (TryLoad(Folder) ?? this, turn);
    }

    /// <summary>Replaces the file whole: a reader never sees half of it.</summary>
    public void Save()
    {
        string path = Path.Combine(Folder, FileName);
        string next = $"{path}.{Environment.ProcessId}";
        File.WriteAllText(next, JsonSerializer.Serialize(this, CliJson.Default.DevCluster) + "\n");
        File.Move(next, path, overwrite: true);
    }
}
