using Cairn.Admin.Connection;
using Cairn.Admin.Osds;
using Cairn.Admin.Pools;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Operations;

/// <summary>
/// Asks the monitors what a change would do now, without making it. A preview reserves nothing.
/// OSDs are selected with <see cref="OsdManager.SelectAsync"/>, so that the change can apply to the same ones.
/// </summary>
public sealed class PreviewAdmin
{
    private readonly MonitorConnection _monitors;

    internal PreviewAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Previews draining, replacing or retiring OSDs.</summary>
    /// <param name="skipDrain">Whether a replacement stops the OSD without draining it.</param>
    public async Task<ChangePreview> StartAsync(
        OperationType type,
        SelectedOsds osds,
        bool skipDrain = false,
        CancellationToken cancellationToken = default
    )
    {
        OperationStart start = new()
        {
            Kind = (OperationKind)type,
            Osds = { osds.Ids },
            SkipDrain = skipDrain,
        };
        return await PreviewChangeAsync(new() { OperationStart = start }, cancellationToken);
    }

    /// <summary>Previews marking OSDs in or out.</summary>
    public async Task<ChangePreview> MarkAsync(
        SelectedOsds osds,
        bool isIn,
        CancellationToken cancellationToken = default
    )
    {
        Command command = new();
        if (isIn)
        {
            command.OsdIn = new OsdIn { Osds = { osds.Ids } };
        }
        else
        {
            command.OsdOut = new OsdOut { Osds = { osds.Ids } };
        }

        return await PreviewChangeAsync(command, cancellationToken);
    }

    /// <summary>Previews entering or leaving maintenance mode.</summary>
    public async Task<ChangePreview> SetMaintenanceAsync(
        string host,
        bool isEntering,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync([host], cancellationToken);
        OsdMaintenance maintenance = new()
        {
            Osds = { osds.Ids },
            Maintenance = true,
            Release = !isEntering,
            DisplayName = host,
        };
        return await PreviewChangeAsync(new() { OsdMaintenance = maintenance }, cancellationToken);
    }

    /// <summary>Previews changing a pool's setting.</summary>
    public async Task<ChangePreview> SetPoolAsync(
        string pool,
        string setting,
        string value,
        CancellationToken cancellationToken = default
    )
    {
        Command command = PoolAdmin.GetSetCommand(pool, setting, value, force: false);
        return await PreviewChangeAsync(command, cancellationToken);
    }

    /// <summary>Previews creating a pool.</summary>
    public async Task<PoolPreview> CreatePoolAsync(
        string name,
        PoolLayout? layout = null,
        CancellationToken cancellationToken = default
    )
    {
        Command command = PoolAdmin.GetCreateCommand(name, layout, force: false);
        PreviewReply reply = await AskAsync(command, cancellationToken);
        if (reply.Refusal.Length > 0)
        {
            return new PoolPreview(
                reply.Refusal,
                FailureDomain: "",
                FailuresWithoutLoss: 0,
                FailuresWithoutOutage: 0,
                Overhead: 0
            );
        }

        // Reading an object takes one replica in a replicated pool, and k shards in an erasure-coded pool.
        int neededToRead = Math.Max(1, reply.DataShards);
        return new PoolPreview(
            Refusal: null,
            reply.FailureDomain,
            FailuresWithoutLoss: reply.Size - neededToRead,
            FailuresWithoutOutage: reply.Size - reply.MinSize,
            Overhead: (double)reply.Size / neededToRead
        );
    }

    private async Task<ChangePreview> PreviewChangeAsync(Command command, CancellationToken cancellationToken)
    {
        PreviewReply reply = await AskAsync(command, cancellationToken);
        string? refusal = reply.Refusal.Length > 0 ? reply.Refusal : null;
        return new ChangePreview(refusal, reply.MovedPgs, reply.MovedBytes) { Remedies = reply.Remedies };
    }

    private Task<PreviewReply> AskAsync(Command command, CancellationToken cancellationToken) =>
        _monitors.CallAsync((m, call) => m.PreviewAsync(command, call), cancellationToken);
}

/// <summary>What a change of OSDs would do.</summary>
/// <param name="Refusal">Why the monitors would refuse it, or null.</param>
/// <param name="MovedBytes">
/// An estimate of the data that OSDs would receive. It includes the holes in sparse objects.
/// </param>
public sealed record ChangePreview(string? Refusal, uint MovedPgs, ulong MovedBytes)
{
    /// <summary>What to do about the refusal, safest first.</summary>
    public IReadOnlyList<Remedy> Remedies { get; init; } = [];
}

/// <summary>What a new pool would survive and cost.</summary>
/// <param name="Refusal">Why the monitors would refuse to create it, or null.</param>
/// <param name="FailureDomain">The type of CRUSH bucket, such as "host", whose failures are counted.</param>
/// <param name="FailuresWithoutLoss">How many of those can fail at once without losing data.</param>
/// <param name="FailuresWithoutOutage">How many of those can fail at once without blocking I/O.</param>
/// <param name="Overhead">The raw space that each stored byte takes.</param>
public sealed record PoolPreview(
    string? Refusal,
    string FailureDomain,
    int FailuresWithoutLoss,
    int FailuresWithoutOutage,
    double Overhead
);
