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
    /// <exception cref="OsdStartException">A PG may still need this OSD, or the monitors cannot be reached.</exception>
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

        List<PgStat> needing =
            stats.FindAll(s => (pg is not { } id || (s.Pool, s.Seed) == (id.Pool, id.Seed)) && MayNeed(s, config.Entity));
        if (needing is [var first, ..])
        {
            throw new OsdStartException(
                ErrorCode.PgUnavailable,
                $"{needing.Count} PG(s) may still need {config.Entity}, such as {new PgId(first.Pool, first.Seed)} ({first.State}); "
                + "start any other OSDs that are down, wait until the PGs are active without unfound objects or scrub errors, and retry. "
                + $"If that is impossible, copy the disk first. {ForceHint}");
        }
    }

    /// <summary>An unfound object, or the good copy of a damaged one, may be on this OSD.</summary>
    internal static bool MayNeed(PgStat pg, EntityName osd) =>
        (pg.States & (PgStates.Active | PgStates.Stale | PgStates.Inconsistent)) != PgStates.Active
        || pg.ObjectsUnfound > 0 || pg.Acting.Any(o => o >= 0 && EntityName.Osd(o) == osd);
}
