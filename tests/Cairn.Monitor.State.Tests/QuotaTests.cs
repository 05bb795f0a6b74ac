using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class QuotaTests
{
    private readonly World _world = World.WithOsds(3);

    public QuotaTests()
    {
        _world.CreatePool("data", pgNum: 8);
        SetQuota("1000");
    }

    private bool IsFull => _world.Map.FindPool("data")!.Flags.HasFlag(PoolFlags.Full);

    [Fact]
    public void A_pool_is_flagged_full_at_its_quota_and_unflagged_below_it()
    {
        EvaluateWithUsage(bytesPerPg: 124);
        Assert.False(IsFull);
        EvaluateWithUsage(bytesPerPg: 125);
        Assert.True(IsFull);
        EvaluateWithUsage(bytesPerPg: 124);
        Assert.False(IsFull);
    }

    [Fact]
    public void A_pool_stays_full_until_a_new_leader_has_reports_for_every_PG()
    {
        EvaluateWithUsage(bytesPerPg: 200);
        EvaluateWithUsage(bytesPerPg: 200, reported: 2);
        Assert.True(IsFull);
    }

    [Fact]
    public void Removing_the_quota_clears_the_full_flag()
    {
        EvaluateWithUsage(bytesPerPg: 200);
        SetQuota("0");
        EvaluateWithUsage(bytesPerPg: 200);
        Assert.False(IsFull);
    }

    private void SetQuota(string bytes) =>
        _world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "data",
                    Variable = "quota_max_bytes",
                    Value = bytes,
                },
            }
        );

    private void EvaluateWithUsage(ulong bytesPerPg, int reported = 8)
    {
        PgView[] views =
        [
            .. Enumerable
                .Range(0, 8)
                .Select(seed => new PgView(
                    new PgId(1, (uint)seed),
                    seed < reported ? new PgStat { Bytes = bytesPerPg } : null,
                    "",
                    PgStates.Active,
                    _world.Map.MapPg(new PgId(1, (uint)seed))
                )),
        ];
        _world.Apply([
            .. QuotaEvaluator.Evaluate(_world.Map, () => views).Select(full => new Change { PoolFull = full }),
        ]);
    }
}
