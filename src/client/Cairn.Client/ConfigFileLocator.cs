namespace Cairn.Client;

/// <summary>The locations that are searched for a cluster's configuration.</summary>
internal static class ConfigFileLocator
{
    /// <summary>The configuration of the cluster that this host belongs to.</summary>
    public const string SystemPath = "/etc/cairn/cairn.conf";

    /// <summary>
    /// The directory for this user's state. It survives a reboot, as do the dev clusters created in it.
    /// </summary>
    public static string StateDirectory =>
        Path.Combine(
            Environment.GetEnvironmentVariable("XDG_STATE_HOME") is { Length: > 0 } state
                ? state
                : Path.Combine(Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), ".local", "state"),
            "cairn"
        );

    /// <summary>
    /// The file that contains the path of this user's dev cluster directory, while such a cluster exists.
    /// </summary>
    public static string DevPointerPath => Path.Combine(StateDirectory, "dev");

    public static string? EnvironmentPath =>
        Environment.GetEnvironmentVariable("CAIRN_CONF") is { Length: > 0 } path ? path : null;

    public static string Find() => EnvironmentPath ?? FindDevClusterConfig() ?? SystemPath;

    private static string? FindDevClusterConfig()
    {
        try
        {
            string path = Path.Combine(File.ReadAllText(DevPointerPath).Trim(), "cairn.conf");
            return File.Exists(path) ? path : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
