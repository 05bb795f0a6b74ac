using Cairn.Cli.Dev;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Cli.Cluster;

/// <summary>
/// Finds the cluster to use. Tries --conf, $CAIRN_CONF, the running dev cluster and this host's configuration file, in that order.
/// </summary>
internal static class ClusterDiscovery
{
    public static CairnConfig LoadConfig(string? confOption, string entity, IReadOnlyList<KeyValuePair<string, string>> overrides) =>
        KnownOptions.LoadConfig(FindConfigFile(confOption), entity, overrides);

    public static string FindConfigFile(string? confOption)
    {
        if (confOption is not null)
        {
            return confOption;
        }

        if (ConfigFileLocator.EnvironmentPath is { } fromEnvironment)
        {
            return fromEnvironment;
        }

        if (DevClusterPointerFile.FindRunning() is { } dev)
        {
            return dev.ConfPath;
        }

        return File.Exists(ConfigFileLocator.SystemPath)
            ? ConfigFileLocator.SystemPath
            : throw new CliException(
                ErrorCode.ConfigUnreadable,
                $"no cluster configuration found: {ConfigFileLocator.SystemPath} does not exist; "
                + "specify a file with --conf or $CAIRN_CONF, or start a dev cluster with 'cairn dev up'");
    }
}
