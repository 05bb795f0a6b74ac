namespace Cairn.Client;

/// <summary>Where the configuration of a cluster is looked for.</summary>
internal static class ConfigFiles
{
    /// <summary>The configuration of the cluster that this host belongs to.</summary>
    public const string System = "/etc/cairn/cairn.conf";

    /// <summary>
    /// The folder for this user's state. It survives a reboot, as the clusters created here do.
    /// </summary>
    public static string StateFolder => Path.Combine(
        Environment.GetEnvironmentVariable("XDG_STATE_HOME") is { Length: > 0 } state
            ? state
            : Path.Combine(Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), ".local", "state"),
        "cairn");

    /// <summary>Holds the path of the folder of this user's dev cluster, as long as there is one.</summary>
    public static string DevPointer => Path.Combine(StateFolder, "dev");

    public static string? FromEnvironment => Environment.GetEnvironmentVariable("CAIRN_CONF") is { Length: > 0 } path ? path : null;

    public static string Find() => FromEnvironment ?? OfDevCluster() ?? System;

    private static string? OfDevCluster()
    {
        try
        {
            string path = Path.Combine(File.ReadAllText(DevPointer).Trim(), "cairn.conf");
            return File.Exists(path) ? path : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
