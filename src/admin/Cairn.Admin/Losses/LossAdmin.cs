using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Losses;

/// <summary>Lists, accepts and acknowledges losses of data.</summary>
public sealed class LossAdmin
{
    private readonly MonitorConnection _monitors;

    internal LossAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Lists the data that is unavailable, and the losses that have been accepted but not acknowledged, with the
    /// volumes, buckets and objects that they affect. That reads the index of each bucket in an affected pool.
    /// </summary>
    public Task<LossReport> ListAsync(CancellationToken cancellationToken = default) =>
        LossSurvey.RunAsync(_monitors, cancellationToken);

    /// <summary>
    /// Gives up the data that incomplete PGs are waiting for. Each continues from an outdated copy, or empty.
    /// </summary>
    /// <param name="allObjects">Whether the PGs are expected to lose all objects, or only their latest writes.</param>
    /// <param name="confirm">Confirms that the data is permanently lost.</param>
    /// <exception cref="AdminException">A PG reports no loss or the other kind, or still waits for an OSD.</exception>
    public Task<CommandOutcome> AcceptAsync(
        IEnumerable<string> pgs,
        bool allObjects,
        bool confirm,
        CancellationToken cancellationToken = default
    )
    {
        LossAccept accept = new()
        {
            Pgs = { pgs },
            AllObjects = allObjects,
            Confirm = confirm,
        };
        return _monitors.ApplyAsync(new() { LossAccept = accept }, cancellationToken);
    }

    /// <summary>Ends the health check for the losses that were accepted up to <see cref="LossReport.Epoch"/>.</summary>
    /// <exception cref="AdminException">The index of a bucket has not been repaired yet.</exception>
    public async Task<CommandOutcome> AcknowledgeAsync(uint throughEpoch, CancellationToken cancellationToken = default)
    {
        string? bucket = await LossSurvey.FindUnrepairedBucketAsync(
            _monitors,
            new Epoch(throughEpoch),
            cancellationToken
        );
        if (bucket is not null)
        {
            throw new AdminException(
                ErrorCode.Refused,
                $"requests for some keys of bucket '{bucket}' still fail because of the loss; run 'cairn s3 repair' first"
            );
        }

        LossAcknowledge acknowledge = new() { ThroughEpoch = throughEpoch };
        return await _monitors.ApplyAsync(new() { LossAcknowledge = acknowledge }, cancellationToken);
    }
}
