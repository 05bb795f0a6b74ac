using Cairn.Client;

namespace Cairn.Admin.Dev;

/// <summary>
/// A small per-user file that contains the path of the dev cluster's directory, so that `cairn` can find it.
/// </summary>
internal static class DevClusterPointerFile
{
    /// <summary>Returns the cluster that the file points to, if any of its daemons is running.</summary>
    public static DevCluster? FindRunning() =>
        Find() is { } cluster && cluster.Daemons.Any(d => d.IsAlive) ? cluster : null;

    public static DevCluster? Find()
    {
        try
        {
            return DevCluster.TryLoad(File.ReadAllText(ConfigFileLocator.DevPointerPath).Trim());
        }
        catch (Exception e)
            when (e is FileNotFoundException or DirectoryNotFoundException or UnauthorizedAccessException)
        {
            return null; // Access is denied if the environment variables still belong to another user.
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
