using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Pools;

/// <summary>`cairn pool autoscale-status`: shows what the PG autoscaler plans to do, and why.</summary>
internal static class AutoscaleStatusCommand
{
    public static Command Create() =>
        new Command("autoscale-status", "Show each pool's target PG count and how the PG autoscaler calculated that target.").WithAction(
            async (cli, cancellationToken) =>
        {
            AutoscaleStatusReply reply = await cli.Monitors.CallAsync(
                (m, options) => m.AutoscaleStatusAsync(new AutoscaleStatusRequest(), options), cancellationToken);
            IReadOnlyList<AutoscaleView> pools =
            [
                .. reply.Pools.Select(static p =>
                    new AutoscaleView(
                        p.Name, p.Enabled ? "on" : "off", p.Bytes, p.PgNum, p.TargetPgNum, p.Reason, p.NextPgNum, p.WaitReason)),
            ];
            cli.Show(pools, output => Write(pools, output));
        });

    private static void Write(IReadOnlyList<AutoscaleView> pools, TextWriter output)
    {
        TextTable table = new TextTable("POOL", "MODE", "STORED", "PGS", "TARGET", "REASON").AlignRight(2, 3, 4);
        foreach (AutoscaleView pool in pools)
        {
            table.AddRow(pool.Pool, pool.Mode, UnitFormatter.FormatBytes(pool.Bytes), $"{pool.PgNum}", $"{pool.Goal}", pool.Reason);
        }

        table.Write(output);
        foreach (AutoscaleView pool in pools.Where(static p => p.Next > p.PgNum))
        {
            output.WriteLine(pool.BlockedBy.Length == 0
                ? $"pool '{pool.Pool}' will be scaled up to {pool.Next} PGs"
                : $"pool '{pool.Pool}' cannot be scaled to {pool.Next} PGs yet: {pool.BlockedBy}");
        }
    }
}

/// <param name="BlockedBy">
/// The reason why the step to <paramref name="Next"/> is deferred. Empty if it is not, or if no step is needed.
/// </param>
internal sealed record AutoscaleView(
    string Pool, string Mode, ulong Bytes, uint PgNum, uint Goal, string Reason, uint Next, string BlockedBy);
