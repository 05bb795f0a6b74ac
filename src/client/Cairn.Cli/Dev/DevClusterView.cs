namespace Cairn.Cli.Dev;

/// <summary>A dev cluster as shown by `cairn dev status`.</summary>
internal sealed record DevClusterView(string Directory, string Conf, Guid Fsid, IReadOnlyList<DevClusterView.Daemon> Daemons)
{
    internal sealed record Daemon(string Name, int Pid, string State, double CpuSeconds, long ResidentBytes, string Log);

    public static DevClusterView From(DevCluster cluster) =>
        new(cluster.RootDirectory, cluster.ConfPath, cluster.Fsid, [.. cluster.Daemons.Select(d => From(cluster, d))]);

    private static Daemon From(DevCluster cluster, DevDaemon daemon)
    {
        ProcessStat? process = daemon.IsAlive ? ProcessStat.Read(daemon.Pid) : null;
        string state = process is null ? (daemon.Pid == 0 ? "never started" : "dead")
            : process.Value.State == 'T' ? "frozen"
            : "running";
        return new Daemon(daemon.Name, process is null ? 0
            : daemon.Pid, state, process?.CpuSeconds ?? 0, process?.ResidentBytes ?? 0, cluster.GetLogPath(daemon));
    }
}
