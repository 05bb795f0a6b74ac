using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Pools;

/// <summary>`cairn pool autoscale-status`: what the PG autoscaler will do, and why.</summary>
internal static class AutoscaleStatusCommand
{
    public static Command Create() =>
        new Command("autoscale-status", "Shows which pools will get more PGs, when, and why.").Runs(async (cli, cancellationToken) =>
        {
            AutoscaleStatusReply reply = await cli.Monitors.CallAsync(
                (m, options) => m.AutoscaleStatusAsync(new AutoscaleStatusRequest(), options), cancellationToken);
            IReadOnlyList<AutoscaleView> pools =
            [
                .. reply.Pools.Select(static p =>
                    new AutoscaleView(p.Name, p.On ? "on" : "off", p.Bytes, p.PgNum, p.Goal, p.Reason, p.Next, p.WaitsFor)),
            ];
            cli.Show(pools, output => Write(pools, output));
        });

    private static void Write(IReadOnlyList<AutoscaleView> pools, TextWriter output)
    {
        TextTable table = new TextTable("POOL", "MODE", "STORED", "PGS", "GOAL", "WHY").Right(2, 3, 4);
        foreach (AutoscaleView pool in pools)
        {
            table.Add(pool.Pool, pool.Mode, Units.Bytes(pool.Bytes), $"{pool.PgNum}", $"{pool.Goal}", pool.Reason);
        }

        table.Write(output);
        foreach (AutoscaleView pool in pools.Where(static p => p.Next > p.PgNum))
        {
            output.WriteLine(pool.WaitsFor.Length == 0
                ? $"pool '{pool.Pool}' goes to {pool.Next} PGs next"
                : $"pool '{pool.Pool}' does not go to {pool.Next} PGs now: {pool.WaitsFor}");
        }
    }
}

/// <param name="WaitsFor">Why the step to <paramref name="Next"/> is not taken now. Empty: it is, or none is needed.</param>
internal sealed record AutoscaleView(
    string Pool, string Mode, ulong Bytes, uint PgNum, uint Goal, string Reason, uint Next, string WaitsFor);
