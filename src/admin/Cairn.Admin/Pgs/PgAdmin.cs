using System.Text.Json;
using Cairn.Admin.Connection;
using Cairn.Admin.Operations;
using Cairn.Admin.Osds;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using Cairn.Messaging.Operations;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Admin.Pgs;

/// <summary>Inspects and scrubs placement groups. A PG is named POOL-ID.PG-NUMBER, such as "1.2f".</summary>
public sealed class PgAdmin
{
    private const int MaxListedObjects = 5;

    private readonly MonitorConnection _monitors;

    internal PgAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Lists the PGs that match all given conditions, in order.</summary>
    /// <param name="states">The names of states that a PG must all be in, such as "degraded".</param>
    /// <param name="osd">An OSD that must be in the PG's up or acting set.</param>
    public async Task<IReadOnlyList<PgReport>> ListAsync(
        IEnumerable<string>? pgs = null,
        string? pool = null,
        IEnumerable<string>? states = null,
        string? osd = null,
        CancellationToken cancellationToken = default
    )
    {
        PgDumpRequest request = new() { States = { states ?? [] }, Pgs = { pgs ?? [] } };
        if (osd is not null)
        {
            OsdMap map = await _monitors.GetMapAsync(cancellationToken);
            request.Osd = map.RequireOsd(osd).Value;
        }

        if (pool is not null)
        {
            OsdMap map = await _monitors.GetMapAsync(cancellationToken);
            request.Pool = map.RequirePool(pool).Id;
        }

        List<PgStat> stats = await _monitors.GetPgStatsAsync(request, cancellationToken);
        return [.. stats.OrderBy(static s => (s.Pool, s.Seed)).Select(PgReport.From)];
    }

    /// <summary>Computes the OSDs that a PG maps to.</summary>
    public Task<PgPlacement> MapAsync(string pg, CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(map => PgPlacement.From(map, map.RequirePg(pg)), cancellationToken);

    /// <summary>Computes an object's placement the way clients do. The object does not have to exist.</summary>
    public async Task<ObjectPlacement> MapObjectAsync(
        string pool,
        string name,
        string nspace = "",
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        long poolId = map.RequirePool(pool).Id;
        PgId pg = map.ObjectToPg(poolId, nspace, name);
        PgPlacement placement = PgPlacement.From(map, pg);
        return new ObjectPlacement(
            placement.Epoch,
            pool,
            poolId,
            name,
            placement.Pgid,
            placement.Up,
            placement.UpPrimary,
            placement.Acting,
            placement.ActingPrimary
        );
    }

    /// <summary>
    /// Gets the detailed state of a PG from its primary. It is meant for diagnosis, and may change between releases.
    /// </summary>
    public async Task<JsonElement> QueryAsync(string pg, CancellationToken cancellationToken = default)
    {
        QueryPgReply reply = await CallPrimaryAsync(
            pg,
            static (o, id, call) => o.QueryPgAsync(new() { Pool = id.Pool, Seed = id.Seed }, call),
            cancellationToken
        );
        return JsonElement.Parse(reply.Json);
    }

    /// <summary>Lists the objects that scrubs found to be inconsistent.</summary>
    public async Task<InconsistentPg> ListInconsistentAsync(string pg, CancellationToken cancellationToken = default)
    {
        ListInconsistentReply reply = await CallPrimaryAsync(
            pg,
            static (o, id, call) => o.ListInconsistentAsync(new() { Pool = id.Pool, Seed = id.Seed }, call),
            cancellationToken
        );
        IEnumerable<InconsistentObjectInfo> objects = reply.Objects.Select(static o => new InconsistentObjectInfo(
            o.Namespace,
            o.Name,
            o.Version,
            o.HasAuthoritativeOsd ? o.AuthoritativeOsd : null,
            [.. o.Copies.Select(static c => new BadReplica(c.Osd, [.. c.Errors]))]
        ));
        return new InconsistentPg(pg, reply.Errors, [.. objects]);
    }

    /// <summary>
    /// Marks a PG's unfound objects as lost, so that blocked requests can proceed. The monitors record the loss first.
    /// </summary>
    /// <param name="delete">
    /// Whether to remove the objects, instead of reverting each to its newest surviving version.
    /// </param>
    /// <param name="confirm">Confirms that the latest writes to the objects are permanently lost.</param>
    /// <returns>The number of objects.</returns>
    /// <exception cref="AdminException">
    /// The PG has unfound objects, and <paramref name="confirm"/> is false.
    /// </exception>
    public async Task<uint> MarkUnfoundLostAsync(
        string pg,
        bool delete,
        bool confirm,
        CancellationToken cancellationToken = default
    )
    {
        if (!confirm)
        {
            // Without confirmation nothing is changed, so the call succeeds only if no object is unfound.
            await ThrowIfAnyUnfoundAsync(pg, delete, cancellationToken);
            return 0;
        }

        // If this process is killed between the two steps, the objects stay unfound, and the command can be repeated.
        ListUnfoundReply unfound = await ListUnfoundAsync(pg, cancellationToken);
        if (unfound.Count > 0)
        {
            await RecordUnfoundAsync(pg, delete, unfound, cancellationToken);
        }

        MarkUnfoundLostReply reply = await CallPrimaryAsync(pg, MarkLost, cancellationToken);
        return reply.Objects;

        AsyncUnaryCall<MarkUnfoundLostReply> MarkLost(OsdAdmin.OsdAdminClient primary, PgId id, CallOptions call)
        {
            MarkUnfoundLostRequest request = new()
            {
                Pool = id.Pool,
                Seed = id.Seed,
                Delete = delete,
                RecordedObjects = unfound.Count,
            };
            return primary.MarkUnfoundLostAsync(request, call);
        }
    }

    /// <summary>Scrubs PGs and waits for the result. See <see cref="BeginScrubAsync"/>.</summary>
    /// <exception cref="AdminException">The wait timed out. The cluster continues the operation.</exception>
    public async Task<ScrubResult> ScrubAsync(
        IReadOnlyCollection<string> targets,
        ScrubDepth depth,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    )
    {
        StartedOperation<ScrubResult> scrub = await BeginScrubAsync(targets, depth, timeout, cancellationToken);
        return await scrub.RunAsync(count: new(), cancellationToken);
    }

    /// <summary>
    /// Begins to scrub the PGs that the targets have now. A PG defers its scrub until it is clean. Remaining errors are
    /// part of the result, and end the operation as aborted.
    /// </summary>
    /// <param name="targets">Pools, PGs or OSDs, or none for all PGs.</param>
    /// <param name="timeout">How long this process runs it before leaving it to the cluster. Zero means no limit.</param>
    public async Task<StartedOperation<ScrubResult>> BeginScrubAsync(
        IReadOnlyCollection<string> targets,
        ScrubDepth depth,
        TimeSpan timeout = default,
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        OperationRequest request = ScrubRequests.Create(targets, SelectPgs(map, targets), depth);

        MonitorOperationChannel channel = new(_monitors.SubmitAsync, _monitors.Time);
        OperationRun run = await channel.StartAsync(request, cancellationToken);
        ScrubAttempt attempt = new(_monitors, request, run) { HasCaller = true, Timeout = timeout };
        return new(run.Id, (_, token) => attempt.RunAsync(token), () => run.DisposeAsync().AsTask());
    }

    internal Task<ListUnfoundReply> ListUnfoundAsync(string pg, CancellationToken cancellationToken) =>
        CallPrimaryAsync(
            pg,
            static (o, id, call) => o.ListUnfoundAsync(new() { Pool = id.Pool, Seed = id.Seed }, call),
            cancellationToken
        );

    private Task<CommandOutcome> RecordUnfoundAsync(
        string pg,
        bool delete,
        ListUnfoundReply unfound,
        CancellationToken cancellationToken
    )
    {
        LossRecordUnfound record = new()
        {
            Pg = pg,
            Delete = delete,
            Count = unfound.Count,
            Objects = { unfound.Objects.Select(static o => new LostObject(o.Namespace, o.Name).ToWire()) },
        };
        return _monitors.ApplyAsync(new() { LossRecordUnfound = record }, cancellationToken);
    }

    private static IEnumerable<PgId> SelectPgs(OsdMap map, IReadOnlyCollection<string> targets)
    {
        if (targets.Count == 0)
        {
            return map.EnumeratePgs();
        }

        return targets.SelectMany(target => SelectPgsOfTarget(map, target)).Distinct();
    }

    /// <summary>
    /// Resolves the name of a pool, an OSD or a PG. A pool takes precedence if the name is ambiguous.
    /// </summary>
    private static IEnumerable<PgId> SelectPgsOfTarget(OsdMap map, string target)
    {
        bool isPool = map.FindPool(target) is not null;
        if (!isPool && OsdManager.ParseId(target) is not null)
        {
            OsdId osd = map.RequireOsd(target);
            return map.EnumeratePgs().Where(pg => map.MapPg(pg).Acting.Contains(osd));
        }

        if (!isPool && PgId.TryParse(target, out _))
        {
            return [map.RequirePg(target)];
        }

        long poolId = map.RequirePool(target).Id;
        return map.EnumeratePgs().Where(pg => pg.Pool == poolId);
    }

    /// <summary>Asks the user for confirmation, by throwing, if the PG has unfound objects.</summary>
    private async Task ThrowIfAnyUnfoundAsync(string pg, bool delete, CancellationToken cancellationToken)
    {
        JsonElement state = await QueryAsync(pg, cancellationToken);
        if (!state.TryGetProperty("unfound", out JsonElement unfound) || unfound.GetArrayLength() == 0)
        {
            return;
        }

        string action = delete ? "delete" : "discard the latest writes to";
        string examples = string.Join(", ", unfound.EnumerateArray().Take(MaxListedObjects));
        throw new AdminException(
            ErrorCode.ConfirmationRequired,
            $"this would permanently {action} the unfound objects of pg {pg}, such as {examples}; "
                + "pass --yes-i-really-mean-it to proceed"
        );
    }

    private async Task<T> CallPrimaryAsync<T>(
        string pg,
        Func<OsdAdmin.OsdAdminClient, PgId, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        PgId id = map.RequirePg(pg);
        OsdId primary = map.RequirePrimary(id);
        return await _monitors.CallOsdAsync(map, primary, (osd, options) => call(osd, id, options), cancellationToken);
    }
}
