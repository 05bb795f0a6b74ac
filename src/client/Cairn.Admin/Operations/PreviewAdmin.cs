using Cairn.Admin.Connection;
using Cairn.Admin.Pools;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Operations;

/// <summary>
/// Asks the monitors what a change would do now, without making it. A preview reserves nothing.
/// OSDs are selected as in <see cref="Osds.OsdManager"/>.
/// </summary>
public sealed class PreviewAdmin
{
    private readonly MonitorConnection _monitors;

    internal PreviewAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Previews draining, replacing or retiring OSDs.</summary>
    /// <param name="skipDrain">See <see cref="OperationAdmin.ReplaceAsync"/>.</param>
    public Task<ChangePreview> StartAsync(
        OperationType type,
        IEnumerable<string> names,
        bool skipDrain = false,
        CancellationToken cancellationToken = default
    ) =>
        AskAsync(
            names,
            osds =>
                new()
                {
                    OperationStart = new()
                    {
                        Kind = (OperationKind)type,
                        Osds = { osds },
                        SkipDrain = skipDrain,
                    },
                },
            cancellationToken
        );

    /// <summary>Previews marking OSDs in or out.</summary>
    public Task<ChangePreview> MarkAsync(
        IEnumerable<string> names,
        bool isIn,
        CancellationToken cancellationToken = default
    ) =>
        AskAsync(
            names,
            osds => isIn ? new() { OsdIn = new() { Osds = { osds } } } : new() { OsdOut = new() { Osds = { osds } } },
            cancellationToken
        );

    /// <summary>Previews entering or leaving maintenance mode.</summary>
    public Task<ChangePreview> SetMaintenanceAsync(
        string host,
        bool isEntering,
        CancellationToken cancellationToken = default
    ) =>
        AskAsync(
            [host],
            osds =>
                new()
                {
                    OsdMaintenance = new()
                    {
                        Osds = { osds },
                        Maintenance = true,
                        Release = !isEntering,
                        DisplayName = host,
                    },
                },
            cancellationToken
        );

    /// <summary>Previews changing a pool's setting.</summary>
    public async Task<ChangePreview> SetPoolAsync(
        string pool,
        string setting,
        string value,
        CancellationToken cancellationToken = default
    ) => ToPreview(await AskAsync(PoolAdmin.GetSetCommand(pool, setting, value, force: false), cancellationToken));

    /// <summary>Previews creating a pool.</summary>
    public async Task<PoolPreview> CreatePoolAsync(
        string name,
        PoolLayout? layout = null,
        CancellationToken cancellationToken = default
    )
    {
        PreviewReply reply = await AskAsync(PoolAdmin.GetCreateCommand(name, layout, force: false), cancellationToken);
        int needed = Math.Max(1, reply.DataShards);
        return reply.Refusal.Length > 0
            ? new(reply.Refusal, "", 0, 0, 0)
            : new(
                null,
                reply.FailureDomain,
                reply.Size - needed,
                reply.Size - reply.MinSize,
                (double)reply.Size / needed
            );
    }

    private static ChangePreview ToPreview(PreviewReply reply) =>
        new(reply.Refusal.Length > 0 ? reply.Refusal : null, reply.MovedPgs, reply.MovedBytes);

    private async Task<ChangePreview> AskAsync(
        IEnumerable<string> names,
        Func<int[], Command> create,
        CancellationToken token
    ) => ToPreview(await AskAsync(create(await _monitors.SelectOsdsAsync(names, token)), token));

    private Task<PreviewReply> AskAsync(Command command, CancellationToken token) =>
        _monitors.CallAsync((m, call) => m.PreviewAsync(command, call), token);
}

/// <summary>What a change of OSDs would do.</summary>
/// <param name="Refusal">Why the monitors would refuse it, or null.</param>
/// <param name="MovedBytes">
/// An estimate of the data that OSDs would receive. It includes the holes in sparse objects.
/// </param>
public sealed record ChangePreview(string? Refusal, uint MovedPgs, ulong MovedBytes);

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
