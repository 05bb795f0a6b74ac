using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Dev;

/// <summary>`cairn dev`: runs a complete cluster of real processes on the loopback interface.</summary>
internal static class DevCommands
{
    public static readonly Option<string?> DirectoryOption = new("--dir", "-d")
    {
        Description = "Dev cluster directory. Default: the directory of the dev cluster running on this host.",
        HelpName = "DIR",
    };

    public static Command Create() => new("dev", "Run a local cluster for development and testing.")
    {
        DevUpCommand.Create(),
        DevStatusCommand.Create(),
        DevDownCommand.Create(),
        DevControlCommands.CreateStartCommand(),
        DevControlCommands.CreateStopCommand(),
        DevControlCommands.CreateKillCommand(),
        DevControlCommands.CreateFreezeCommand(),
        DevControlCommands.CreateThawCommand(),
        DevControlCommands.CreateAddOsdCommand(),
        DevControlCommands.CreateAddMonitorCommand(),
    };

    /// <summary>Finds the cluster specified by --dir, --conf, $CAIRN_CONF or the pointer file, in that order.</summary>
    public static DevCluster FindCluster(Invocation cli)
    {
        string? directory = cli.Get(DirectoryOption);
        if (directory is null && (cli.ConfPath ?? Environment.GetEnvironmentVariable("CAIRN_CONF")) is { Length: > 0 } conf)
        {
            directory = Path.GetDirectoryName(Path.GetFullPath(conf));
        }

        return directory is null
            ? DevClusterPointerFile.Find()
                ?? throw new CliException(ErrorCode.DevClusterNotFound, "no dev cluster found; run 'cairn dev up' to start one")
            : DevCluster.TryLoad(Path.GetFullPath(directory)) ?? throw new CliException(
                ErrorCode.DevClusterNotFound, $"no dev cluster found in {directory}");
    }
}
