using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Top;

/// <summary>`cairn top`: shows the sources of load on the cluster.</summary>
internal static class TopCommand
{
    private const string ClearScreen = "\e[H\e[2J";

    private static readonly TimeSpan RefreshInterval = TimeSpan.FromSeconds(2);

    public static Command Create()
    {
        Option<int> rows = ArgumentFactory.CreateIntOption(
            "--rows", "Number of clients and OSDs to show.", 10, static n => n is >= 1 and <= 1000, "1 to 1000");
        Option<bool> once = new("--once") { Description = "Print once and exit. This is the default if the output is not a terminal." };
        return new Command("top", "Show the busiest pools, clients and OSDs, refreshing until interrupted.") { rows, once }.WithAction(
            async (cli, ct) =>
        {
            bool isLive = !cli.Get(once) && !cli.IsJson && !Console.IsOutputRedirected;
            LoadRequest request = new() { Rows = (uint)cli.Get(rows) };
            try
            {
                do
                {
                    TopView view = TopView.From(await cli.Monitors.CallAsync((m, options) => m.LoadAsync(request, options), ct));
                    cli.Output.Write(isLive ? ClearScreen : "");
                    cli.Show(view, view.Write);
                    cli.Output.Flush();
                    await Task.Delay(isLive ? RefreshInterval : TimeSpan.Zero, cli.Time, ct);
                }
                while (isLive);
            }
            catch (Exception) when (isLive && ct.IsCancellationRequested)
            {
                // An interrupt is the normal way to exit.
            }
        });
    }
}
