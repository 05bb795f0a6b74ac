using System.CommandLine;
using Cairn.Configuration;
using Cairn.Daemons;

namespace Cairn.Osd.Commands;

/// <summary>The command line of <c>cairn-osd</c>.</summary>
internal static class OsdCommandLine
{
    public static readonly DaemonDescription Daemon = new("cairn-osd", "Cairn.Osd");

    private static readonly Option<int> IdOption = new("--id") { Description = "OSD ID.", Required = true };
    private static readonly Option<string> ConfOption = Daemon.Options.Conf;
    private static readonly Option<string[]> SetOption = Daemon.Options.Set;

    public static RootCommand Build()
    {
        var root = new RootCommand("Run the Cairn object storage daemon, which stores objects on one disk.")
        {
            IdOption,
            ConfOption,
            SetOption,
        };
        Daemon.RunsDaemon(root, RunDaemonAsync);

        root.Subcommands.Add(CreateMkfsCommand());
        root.Subcommands.Add(DiskCommands.CreateListCommand(ConfOption, Daemon.RunToolAsync));
        root.Subcommands.Add(DiskCommands.CreateIdentifyCommand(ConfOption, Daemon.RunToolAsync));
        root.Subcommands.Add(DiskCommands.CreateZapCommand(ConfOption, Daemon.RunToolAsync));
        root.Subcommands.Add(DiskCommands.CreateSmartCommand(Daemon.RunToolAsync));

        Option[] osdOptions = [IdOption, ConfOption, SetOption];
        root.Subcommands.Add(StoreCommands.Create(IdOption, [ConfOption, SetOption], LoadConfig, Daemon.RunToolAsync));
        foreach (Command command in LuksCommands.Create(osdOptions, LoadConfig, Daemon.RunToolAsync))
        {
            root.Subcommands.Add(command);
        }

        root.HelpName = Daemon.Program;
        return root;
    }

    private static Task RunDaemonAsync(DaemonHost host)
    {
        int id = host.Arguments.GetRequiredValue(IdOption);
        return RunCommand.RunAsync(host, host.LoadConfig($"osd.{id}"), id);
    }

    private static Command CreateMkfsCommand()
    {
        var uuid = new Option<Guid?>("--uuid")
        {
            Description = "UUID that the cluster assigned to the OSD. Default: a new random UUID.",
        };
        var mkfs = new Command("mkfs", "Create an empty store in the OSD's data directory.")
        {
            IdOption,
            ConfOption,
            SetOption,
            uuid,
        };
        mkfs.SetAction((parsed, _) => Daemon.RunToolAsync(() => RunAsync(parsed)));
        return mkfs;

        Task<int> RunAsync(ParseResult parsed) =>
            MkfsCommand.RunAsync(LoadConfig(parsed), parsed.GetRequiredValue(IdOption), parsed.GetValue(uuid));
    }

    private static CairnConfig LoadConfig(ParseResult parsed) =>
        Daemon.Options.LoadConfig(parsed, $"osd.{parsed.GetRequiredValue(IdOption)}");
}
