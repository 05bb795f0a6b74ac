using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Admin.Losses;

/// <summary>Lists, accepts and acknowledges losses of data.</summary>
public sealed class LossAdmin
{
    private readonly MonitorConnection _monitors;

    internal LossAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Lists the losses that have been accepted but not acknowledged.</summary>
    public async Task<LossReport> ListAsync(CancellationToken cancellationToken = default)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        return new LossReport(map.Epoch.Value, [.. map.Losses.Unacknowledged.Select(loss => Describe(map, loss))]);
    }

    /// <summary>
    /// Gives up the data that incomplete PGs are waiting for. Each continues from an outdated copy, or empty.
    /// </summary>
    /// <param name="confirm">Confirms that the data is permanently lost.</param>
    /// <exception cref="AdminException">A PG reports no loss, or waits for an OSD that was not marked lost.</exception>
    public Task<CommandOutcome> AcceptAsync(
        IEnumerable<string> pgs,
        bool confirm,
        CancellationToken cancellationToken = default
    )
    {
        LossAccept accept = new() { Pgs = { pgs }, Confirm = confirm };
        return _monitors.ApplyAsync(new() { LossAccept = accept }, cancellationToken);
    }

    /// <summary>Ends the health check for the losses that were accepted up to <see cref="LossReport.Epoch"/>.</summary>
    public Task<CommandOutcome> AcknowledgeAsync(uint throughEpoch, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(new() { LossAcknowledge = new() { ThroughEpoch = throughEpoch } }, cancellationToken);

    private static PgLoss Describe(OsdMap map, LossRecord loss)
    {
        string lost = loss.Kind switch
        {
            LossKind.AllObjects => "all objects",
            LossKind.RecentWrites => "latest writes",
            LossKind.DeletedObjects => "objects",
            _ => "latest writes to objects",
        };
        string pool = map.Pools.GetValueOrDefault(loss.Pg.Pool)?.Name ?? $"{loss.Pg.Pool}";
        return new PgLoss($"{loss.Pg}", pool, lost, DateTimeOffset.FromUnixTimeMilliseconds(loss.UnixMs));
    }
}
