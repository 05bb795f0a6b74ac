using System.CommandLine;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Dev;

/// <summary>`cairn dev down`: stops all daemons. Removes the data if `dev up` chose the directory or --purge is given.</summary>
internal static class DevDownCommand
{
    public static Command Create()
    {
        Option<bool> purge =
            new("--purge")
                { Description = "Remove the cluster's directory and all its data. This is the default unless 'dev up' was given --dir." };
        Option<bool> keep = new("--keep")
            { Description = "Keep the cluster's directory, so that 'cairn dev up' restarts the same cluster." };
        return new Command("down", "Stop the dev cluster.") { DevCommands.DirectoryOption, purge, keep }.WithAction(
            async (cli, cancellationToken) =>
        {
            DevCluster cluster = DevCommands.FindCluster(cli);
            // OSDs stop first, because they need the monitors to mark them down.
            IReadOnlyList<DevDaemon> killed =
            [
                .. await DevDaemonStopper.StopAsync([.. cluster.Osds], cli.Time, cancellationToken),
                .. await DevDaemonStopper.StopAsync([.. cluster.Monitors], cli.Time, cancellationToken),
            ];
            if (killed.Count > 0)
            {
                cli.Error.WriteLine($"cairn: {string.Join(", ", killed.Select(d => d.Name))} did not stop in time and had to be killed");
            }

            bool remove = !cli.Get(keep) && (cluster.OwnsDirectory || cli.Get(purge));
            if (remove)
            {
                DevClusterPointerFile.RemoveIfPointsTo(cluster);
                Directory.Delete(cluster.RootDirectory, recursive: true);
            }

            cli.Show(
                DevClusterView.From(cluster),
                output => output.WriteLine(remove ? $"stopped the dev cluster and removed {cluster.RootDirectory}"
                    : $"stopped the dev cluster; its data remains in {cluster.RootDirectory}"));
        });
    }
}
