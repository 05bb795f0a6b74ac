using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Commands;

/// <summary>Checks that a stopped OSD can discard acknowledged writes without harming the other replicas.</summary>
/// <remarks>
/// Peering trusts each member of the last activation to have every acknowledged write, so an OSD that has lost some can make the others
/// roll them back. Once a PG has been activated without the OSD, its replica is merely out of date, and remains so while it is stopped.
/// </remarks>
internal static class DiscardGuard
{
    private const string ForceHint = "With --force, the other replicas may discard acknowledged writes too";

    /// <param name="pg">The PG whose writes are discarded, or null for all PGs.</param>
    /// <exception cref="OsdStartException">A PG is not active without this OSD, or the monitors cannot confirm that it is.</exception>
    public static async Task ThrowIfUnsafeAsync(CairnConfig config, PgId? pg, CancellationToken stopping)
    {
        List<PgStat> stats;
        try
        {
            using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
            await using MonitorSession monitors = new(config, identity, NullLogger.Instance);
            stats = await monitors.ReadStreamAsync(static (m, call) => m.PgDump(new PgDumpRequest(), call), stopping);
        }
        catch (MonitorException e)
        {
            throw new OsdStartException(
                ErrorCode.PgUnavailable, $"cannot check whether the PGs are active without {config.Entity}: {e.Message}. {ForceHint}");
        }

        List<PgStat> needing = stats.FindAll(s => (pg is not { } id || (s.Pool, s.Seed) == (id.Pool, id.Seed))
            && ((s.States & (PgStates.Active | PgStates.Stale)) != PgStates.Active
                || s.Acting.Any(osd => osd >= 0 && EntityName.Osd(osd) == config.Entity)));
        if (needing is [var first, ..])
        {
            throw new OsdStartException(
                ErrorCode.PgUnavailable,
                $"{needing.Count} PG(s) are not active without {config.Entity}, such as {new PgId(first.Pool, first.Seed)}; "
                + $"start the other OSDs, wait until 'cairn status' shows the PGs as active, and retry. {ForceHint}");
        }
    }
}
