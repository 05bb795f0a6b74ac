using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Top;

/// <summary>`cairn top`: who keeps the cluster busy.</summary>
internal static class TopCommand
{
    private const string ClearScreen = "\e[H\e[2J";

    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(2);

    public static Command Create()
    {
        Option<int> rows = Arguments.Number("--rows", "Clients and OSDs to name.", 10, static n => n is >= 1 and <= 1000, "1 to 1000");
        Option<bool> once = new("--once") { Description = "Show it once, as when the output is no terminal." };
        return new Command("top", "Shows the busiest pools, clients and OSDs, until interrupted.") { rows, once }.Runs(async (cli, ct) =>
        {
            bool isLive = !cli.Get(once) && !cli.IsJson && !Console.IsOutputRedirected;
            LoadRequest request = new() { Rows = (uint)cli.Get(rows) };
            try
            {
                do
                {
                    TopView view = TopView.Of(await cli.Monitors.CallAsync((m, options) => m.LoadAsync(request, options), ct));
                    cli.Output.Write(isLive ? ClearScreen : "");
                    cli.Show(view, view.Write);
                    cli.Output.Flush();
                    await Task.Delay(isLive ? Pause : TimeSpan.Zero, cli.Time, ct);
                }
                while (isLive);
            }
            catch (Exception) when (isLive && ct.IsCancellationRequested)
            {
                // That is how it ends.
            }
        });
    }
}
