using Cairn.Cli.Dev;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Cli.Cluster;

/// <summary>
/// Finds the cluster to use. It tries --conf, $CAIRN_CONF, the dev cluster that runs here, and then the cluster of this host.
/// </summary>
internal static class ClusterDiscovery
{
    public static CairnConfig LoadConfig(string? confOption, string entity, IReadOnlyList<KeyValuePair<string, string>> overrides) =>
        KnownOptions.LoadConfig(FindConf(confOption), entity, overrides);

    public static string FindConf(string? confOption)
    {
        if (confOption is not null)
        {
            return confOption;
        }

        if (ConfigFiles.FromEnvironment is { } fromEnvironment)
        {
            return fromEnvironment;
        }

        if (DevPointer.FindRunning() is { } dev)
        {
            return dev.ConfPath;
        }

        return File.Exists(ConfigFiles.System)
            ? ConfigFiles.System
            : throw new CliException(
                ErrorCode.ConfigUnreadable,
                "no cluster found: no --conf, no $CAIRN_CONF, no running dev cluster ('cairn dev up' starts one), "
                + $"and no {ConfigFiles.System}");
    }
}
