using Cairn.Admin;

namespace Cairn.Dev;

/// <summary>Provides the defaults of commands that differ if the cluster is a dev cluster.</summary>
public static class DevClusterDiscovery
{
    /// <summary>Returns the configuration file of the default dev cluster, or null if it is not running.</summary>
    public static string? FindRunningConfigFile() => DevClusterPointerFile.FindRunning()?.ConfPath;

    /// <summary>Returns the console's address, or null unless the cluster is a dev cluster with a console.</summary>
    public static string? FindWebUrl(CairnAdmin admin)
    {
        DevCluster? cluster = FindBeside(admin.Connection.Config.TlsDirectory);
        if (cluster is null || !cluster.Has(DevServices.Web))
        {
            return null;
        }

        return DevServices.GetWebUrl(cluster);
    }

    /// <summary>Returns the log file of each daemon by its name, or null if the cluster is not a dev cluster.</summary>
    public static IReadOnlyDictionary<string, string>? FindLogFiles(CairnAdmin admin)
    {
        DevCluster? cluster = FindBeside(admin.Connection.Config.Path);
        return cluster?.Daemons.ToDictionary(static daemon => daemon.Name, cluster.GetLogPath);
    }

    /// <summary>Loads the dev cluster whose directory contains a path, or returns null if there is none.</summary>
    private static DevCluster? FindBeside(string? path)
    {
        string? directory = Path.GetDirectoryName(path);
        return directory is null ? null : DevCluster.TryLoad(directory);
    }
}
