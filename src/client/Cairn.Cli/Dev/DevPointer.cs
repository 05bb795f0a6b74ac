using Cairn.Client;

namespace Cairn.Cli.Dev;

/// <summary>Where `cairn` finds the dev cluster of this user: one small file with the path of its folder.</summary>
internal static class DevPointer
{
    /// <summary>The cluster pointed at, if any of its daemons lives.</summary>
    public static DevCluster? FindRunning() => Find() is { } cluster && cluster.Daemons.Any(d => d.IsAlive) ? cluster : null;

    public static DevCluster? Find()
    {
        try
        {
            return DevCluster.TryLoad(File.ReadAllText(ConfigFiles.DevPointer).Trim());
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException or UnauthorizedAccessException)
        {
            return null; // Access is denied if the environment is still another user's.
        }
    }

    public static void Write(DevCluster cluster)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(ConfigFiles.DevPointer)!);
        File.WriteAllText(ConfigFiles.DevPointer, cluster.Folder + "\n");
    }

    public static void RemoveIfFor(DevCluster cluster)
    {
        if (Find()?.Folder == cluster.Folder)
        {
            File.Delete(ConfigFiles.DevPointer);
        }
    }
}
