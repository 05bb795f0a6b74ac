namespace Cairn.Configuration;

/// <summary>The locations that are searched for a cluster's configuration.</summary>
public static class ConfigFileLocator
{
    /// <summary>The configuration of the cluster that this host belongs to.</summary>
    public const string SystemPath = "/etc/cairn/cairn.conf";

    /// <summary>
    /// The directory for this user's state. It survives a reboot, as do the dev clusters created in it.
    /// </summary>
    public static string StateDirectory => Path.Combine(GetStateHome(), "cairn");

    /// <summary>
    /// The file that contains the path of this user's dev cluster directory, while such a cluster exists.
    /// </summary>
    public static string DevPointerPath => Path.Combine(StateDirectory, "dev");

    /// <summary>The path in <c>$CAIRN_CONF</c>, or null if that variable is unset or empty.</summary>
    public static string? EnvironmentPath => GetNonEmptyVariable("CAIRN_CONF");

    /// <summary>Returns the file for a client or a command.</summary>
    public static string Find() => EnvironmentPath ?? FindDevClusterConfig() ?? SystemPath;

    /// <summary>Returns the file for a daemon, which must not join a dev cluster merely because one exists.</summary>
    public static string FindForDaemon() => EnvironmentPath ?? SystemPath;

    private static string GetStateHome() =>
        GetNonEmptyVariable("XDG_STATE_HOME")
        ?? Path.Combine(Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), ".local", "state");

    private static string? GetNonEmptyVariable(string name)
    {
        string? value = Environment.GetEnvironmentVariable(name);
        return string.IsNullOrEmpty(value) ? null : value;
    }

    private static string? FindDevClusterConfig()
    {
        try
        {
            string clusterDirectory = File.ReadAllText(DevPointerPath).Trim();
            string path = Path.Combine(clusterDirectory, "cairn.conf");
            return File.Exists(path) ? path : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
