using Cairn.Configuration;

namespace Cairn.Dev;

/// <summary>
/// A small per-user file that contains the path of the dev cluster's directory, so that `cairn` can find it.
/// </summary>
internal static class DevClusterPointerFile
{
    /// <summary>Returns the cluster that the file points to, if any of its daemons is running.</summary>
    public static DevCluster? FindRunning()
    {
        DevCluster? cluster = Find();
        bool isRunning = cluster is not null && cluster.Daemons.Any(d => d.IsAlive);
        return isRunning ? cluster : null;
    }

    /// <summary>Returns the cluster that the file points to, or null if either does not exist.</summary>
    public static DevCluster? Find()
    {
        try
        {
            string directory = File.ReadAllText(ConfigFileLocator.DevPointerPath).Trim();
            return DevCluster.TryLoad(directory);
        }
        catch (Exception e)
            when (e is FileNotFoundException or DirectoryNotFoundException or UnauthorizedAccessException)
        {
            // Access is denied if the environment variables that locate the file still belong to another user.
            return null;
        }
    }

    public static void Write(DevCluster cluster)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(ConfigFileLocator.DevPointerPath)!);
        File.WriteAllText(ConfigFileLocator.DevPointerPath, cluster.RootDirectory + "\n");
    }

    public static void RemoveIfPointsTo(DevCluster cluster)
    {
        if (Find()?.RootDirectory == cluster.RootDirectory)
        {
            File.Delete(ConfigFileLocator.DevPointerPath);
        }
    }
}
