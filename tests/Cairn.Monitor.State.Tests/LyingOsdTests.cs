using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Metrics;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests what the monitors make of false reports from the thief of one OSD's key.</summary>
public sealed class LyingOsdTests
{
    private readonly World _world = RemedyExamples.CreateWorld();
    private readonly ClusterStats _stats = new();

    private PgId Pg => new(_world.Map.Pools.Keys.First(), 0);

    private OsdId Primary => _world.Map.MapPg(Pg).ActingPrimary;

    [Fact]
    public void An_OSD_cannot_freeze_the_cluster_again_by_withdrawing_and_repeating_its_claim_of_a_newer_map()
    {
        HistoryLossDetector detector = new();
        MapVersion invented = new(new Epoch(1000), Digest: 1);
        long nowMs = HistoryLossDetector.ConfirmationTimeoutMs;
        detector.RecordReport(_world.State, new OsdId(0), invented, nowMs: 0);
        for (int osd = 0; osd < 3; osd++)
        {
            detector.RecordReport(_world.State, new OsdId(osd), _world.Map.Version, nowMs);
        }

        detector.RecordReport(_world.State, new OsdId(0), invented, nowMs);

        Assert.False(detector.Evaluate(_world.Map, "host", nowMs)!.IsConfirmed);
    }

    [Theory]
    [InlineData(false, new[] { 0, 0, 1 })]
    [InlineData(false, new[] { 0, -7 })]
    [InlineData(true, new[] { 0, 1 })]
    public void A_malformed_pg_temp_request_is_dropped(bool isErasure, int[] acting)
    {
        _world.CreateErasurePool("erasure", k: 2, m: 1);
        PgId pg = isErasure ? new PgId(_world.Map.FindPool("erasure")!.Id, 0) : Pg;
        OsdId primary = _world.Map.MapPg(pg).ActingPrimary;
        PgTempRequest request = new() { Osd = primary.Value, UpFrom = _world.Osd(primary.Value).UpFrom.Value };
        request.Entries.Add(new PgTempRequest.Types.Entry { Pool = pg.Pool, Acting = { acting } });

        _world.Apply(new Change { PgTemp = request });

        Assert.Empty(_world.Map.PgTemp);
    }

    [Fact]
    public void Oversized_reports_are_not_kept()
    {
        string large = new('x', 1 << 20);
        OsdStat largeOsd = CreateOsdStat(Primary);
        largeOsd.Version = large;
        _stats.Record(_world.Map, largeOsd, [], nowMs: 0);
        Assert.Null(_stats.GetOsdStat(Primary));

        PgStat largePg = CreatePgStat(Pg);
        largePg.State = large;
        _stats.Record(_world.Map, CreateOsdStat(Primary), [largePg], nowMs: 0, [new ClientLoad { Client = large }]);
        Assert.Null(GetPgViews()[0].Stat);
        Assert.Empty(_stats.GetClientLoads(_world.Map, nowMs: 0));
    }

    [Fact]
    public void A_load_that_is_not_a_number_is_not_kept()
    {
        _stats.Record(_world.Map, CreateOsdStat(Primary), [], nowMs: 0, [new ClientLoad { ReadOps = double.NaN }]);
        Assert.Empty(_stats.GetClientLoads(_world.Map, nowMs: 0));
    }

    [Theory]
    [InlineData(long.MaxValue, "active+clean")]
    [InlineData(long.MinValue, "active+recovering+degraded+inconsistent+recovery_unfound")]
    [InlineData(long.MaxValue, "active+remapped+backfill_toofull+undersized+degraded+inconsistent")]
    [InlineData(-1, "incomplete")]
    [InlineData(int.MaxValue, "down")]
    [InlineData(-1, "active+undersized+degraded+inconsistent")]
    public void Extreme_numbers_do_not_break_health_or_metrics(long number, string state)
    {
        for (int id = 0; id < 3; id++)
        {
            OsdId osd = new(id);
            IEnumerable<PgId> pgs = Enumerable.Range(0, 8).Select(seed => new PgId(Pg.Pool, (uint)seed));
            PgStat[] pgStats = [.. pgs.Select(CreatePgStat)];
            OsdStat osdStat = CreateOsdStat(osd);
            if (osd == Primary)
            {
                osdStat = Falsify(osdStat, number);
                pgStats = [.. pgStats.Select(stat => Falsify(new PgStat(stat) { State = state }, number))];
            }

            _stats.Record(_world.Map, osdStat, pgStats, nowMs: 0);
        }

        HealthInput input = new(_world.State, _world.Map, GetPgViews(), _stats, ["a"], ["a"], 3, 60_000)
        {
            NowUnixMs = 1_800_000_000_000,
        };
        HealthReport health = HealthEvaluator.Evaluate(input);

        Assert.NotNull(ClusterMetrics.Collect(input, health, leader: "a", nowMs: 0));
        Assert.InRange(_stats.GetOsdStat(Primary)!.CapacityBytes, 0ul, 1ul << 52);
    }

    /// <summary>Returns a message in which every number that <paramref name="honest"/> leaves unset is false.</summary>
    private static T Falsify<T>(T honest, long number)
        where T : IMessage
    {
        string[] identity = ["osd", "seed", "acting_primary", "up", "acting"];
        foreach (FieldDescriptor field in honest.Descriptor.Fields.InDeclarationOrder())
        {
            bool isRequired = identity.Contains(field.Name) || field.Name is "pool" or "up_from" or "reported_epoch";
            if (!isRequired && !field.IsMap)
            {
                SetField(honest, field, number);
            }
        }

        return honest;
    }

    private static void SetField(IMessage message, FieldDescriptor field, long number)
    {
        object? value = field.FieldType switch
        {
            FieldType.Int32 => unchecked((int)number),
            FieldType.UInt32 => unchecked((uint)number),
            FieldType.Int64 or FieldType.SInt64 => number,
            FieldType.UInt64 => unchecked((ulong)number),
            FieldType.Message => CreateFalseMessage(field.MessageType, number),
            _ => null,
        };
        if (value is null)
        {
            return;
        }

        if (field.IsRepeated)
        {
            ((System.Collections.IList)field.Accessor.GetValue(message)).Add(value);
        }
        else
        {
            field.Accessor.SetValue(message, value);
        }
    }

    private static IMessage CreateFalseMessage(MessageDescriptor type, long number)
    {
        IMessage message = type.Parser.ParseFrom(ByteString.Empty);
        foreach (FieldDescriptor field in type.Fields.InDeclarationOrder())
        {
            SetField(message, field, number);
        }

        return message;
    }

    private PgView[] GetPgViews() =>
        _stats.GetPgViews(ClusterMapping.Compute(_world.Map, previous: null), nowMs: 0, staleAfterMs: 60_000);

    private OsdStat CreateOsdStat(OsdId osd) =>
        new()
        {
            Osd = osd.Value,
            UpFrom = _world.Osd(osd.Value).UpFrom.Value,
            CapacityBytes = 100,
            AvailableBytes = 50,
        };

    private PgStat CreatePgStat(PgId pg)
    {
        PgMapping mapping = _world.Map.MapPg(pg);
        return new PgStat
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            State = "active+clean",
            ReportedEpoch = _world.Map.Epoch.Value,
            ActingPrimary = mapping.ActingPrimary.Value,
            Up = { mapping.Up.Select(static osd => osd.Value) },
            Acting = { mapping.Acting.Select(static osd => osd.Value) },
        };
    }
}
