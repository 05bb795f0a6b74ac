using Cairn.Configuration;

namespace Cairn.Admin;

/// <summary>Finds the cluster's configuration file and Cairn's executables on this host.</summary>
public static class ClusterDiscovery
{
    /// <summary>The configuration file of the cluster that this host belongs to.</summary>
    public const string SystemConfigFile = ConfigFileLocator.SystemPath;

    /// <summary>The file that $CAIRN_CONF names, or null.</summary>
    public static string? EnvironmentConfigFile => ConfigFileLocator.EnvironmentPath;

    /// <summary>Returns <see cref="SystemConfigFile"/>, which is used if nothing else names a cluster.</summary>
    /// <exception cref="AdminException">The file does not exist.</exception>
    public static string FindSystemConfigFile()
    {
        if (!File.Exists(SystemConfigFile))
        {
            throw new AdminException(
                ErrorCode.ConfigUnreadable,
                $"no cluster configuration found: {SystemConfigFile} does not exist; "
                    + "specify a file with --conf or $CAIRN_CONF, or start a dev cluster with 'cairn dev up'"
            );
        }

        return SystemConfigFile;
    }

    /// <summary>
    /// Returns the ID of the default client: "admin", or the short host name if this host has only its own key.
    /// </summary>
    /// <param name="configFile">
    /// The configuration file. The keys are looked for in the directory "tls" next to it.
    /// </param>
    public static string FindClientId(string configFile)
    {
        if (!HasKey(configFile, "admin") && HasKey(configFile, Environment.MachineName))
        {
            return Environment.MachineName;
        }

        return "admin";
    }

    /// <summary>Finds a Cairn executable, such as cairn-nbd, next to this one or in the PATH.</summary>
    /// <exception cref="AdminException">It is not installed.</exception>
    public static string FindExecutable(string name)
    {
        string searchPath = Environment.GetEnvironmentVariable("PATH") ?? "";
        string[] directories = [AppContext.BaseDirectory, .. searchPath.Split(':')];
        foreach (string directory in directories)
        {
            string path = Path.Combine(directory, name);
            if (File.Exists(path))
            {
                return path;
            }
        }

        throw new AdminException(
            ErrorCode.ProgramFailed,
            $"cannot find {name} in {AppContext.BaseDirectory} or in the PATH"
        );
    }

    private static bool HasKey(string configFile, string clientId)
    {
        string directory = Path.GetDirectoryName(configFile) ?? "";
        return File.Exists(Path.Combine(directory, "tls", $"client.{clientId}.key"));
    }
}
