using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Dev;

/// <summary>`cairn dev status`: lists the processes, and exits with 0 if all are running.</summary>
internal static class DevStatusCommand
{
    public static Command Create() =>
        new Command("status", "Show the processes of the dev cluster. Exits with a nonzero status if any process is not running.")
            { DevCommands.DirectoryOption }.WithAction((cli, _) =>
        {
            DevClusterView view = DevClusterView.From(DevCommands.FindCluster(cli));
            cli.Show(
                view,
                output =>
                {
                    output.WriteLine($"{view.Fsid} in {view.Directory}");
                    TextTable table = new TextTable("NAME", "STATE", "PID", "CPU", "RSS", "LOG").AlignRight(2, 3, 4);
                    foreach (DevClusterView.Daemon d in view.Daemons)
                    {
                        table.AddRow(
                            d.Name,
                            d.State,
                            d.Pid == 0 ? "" : d.Pid.ToString(CultureInfo.InvariantCulture),
                            UnitFormatter.FormatNumber(d.CpuSeconds) + "s",
                            UnitFormatter.FormatBytes(d.ResidentBytes),
                            d.Log);
                    }

                    table.Write(output);
                });
            return Task.FromResult(view.Daemons.All(d => d.State == "running") ? ExitCode.Success : ExitCode.Failed);
        });
}
