using Cairn.Osd.Scheduling;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class RecoveryPaceTests
{
    private readonly RecoveryPace _pace = new();
    private readonly Random _random = new(1);
    private long _nowUs;
    private bool _recovers = true;

    private double Share => _pace.ShareAt(_nowUs);

    [Fact]
    public void Clients_that_feel_nothing_leave_recovery_all_of_its_limit()
    {
        Write(2000, slowShare: 0.05);

        Assert.Equal(1, Share, 0.3);
    }

    [Fact]
    public void A_disk_that_recovery_overwhelms_is_left_to_clients_within_a_few_writes()
    {
        Write(500, slowShare: 0);
        Write(20, slowShare: 1);

        Assert.InRange(Share, 0, 0.1);
    }

    /// <summary>The more recovery does, the more writes meet it.</summary>
    [Theory]
    [InlineData(0.2)]
    [InlineData(1)]
    [InlineData(5)]
    public void It_settles_where_one_write_in_ten_is_slow(double slowShareAtFullPace)
    {
        Write(500, slowShare: 0);
        int slow = 0;
        const int Writes = 20_000;
        for (int i = 0; i < Writes; i++)
        {
            slow += Write(slowShareAtFullPace * Share) ? 1 : 0;
        }

        Assert.InRange((double)slow / Writes, 0.05, 0.15);
    }

    [Fact]
    public void Where_hardly_any_was_slow_before_it_settles_at_fewer()
    {
        _recovers = false;
        Write(2000, slowShare: 0.01);
        _recovers = true;
        Write(2000, slowShare: 0);
        int slow = 0;
        const int Writes = 20_000;
        for (int i = 0; i < Writes; i++)
        {
            slow += Write(Share) ? 1 : 0;
        }

        Assert.InRange((double)slow / Writes, 0.01, 0.03);
    }

    [Fact]
    public void Writes_that_all_take_longer_because_there_are_more_of_them_are_no_reason()
    {
        Write(500, slowShare: 0);
        for (int i = 0; i < 2000; i++)
        {
            Answer(_random.Next(8_000, 16_000));
        }

        Assert.Equal(1, Share);
    }

    /// <summary>Else many writes would be slow before it is known how much is too much.</summary>
    [Fact]
    public void Recovery_begins_gently()
    {
        _recovers = false;
        Write(2000, slowShare: 0);

        Assert.InRange(Share, 0, 0.1);
    }

    [Fact]
    public void When_nobody_writes_any_more_nobody_is_spared()
    {
        Write(500, slowShare: 0);
        Write(50, slowShare: 1);
        Assert.InRange(Share, 0, 0.1);

        _nowUs += 300_000;

        Assert.Equal(1, Share);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void With_a_target_it_settles_where_one_operation_in_a_hundred_misses_it(bool writes)
    {
        _pace.TargetUs = 2000;
        int missed = 0;
        const int Operations = 50_000;
        for (int i = 0; i < Operations; i++)
        {
            long tookUs = _random.NextDouble() < 0.05 * Share ? 2100 : 1900;
            missed += tookUs > _pace.TargetUs ? 1 : 0;
            _nowUs += tookUs;
            (writes ? _pace.OnWrite : (Action<long, long>)_pace.OnRead)(tookUs, _nowUs);
        }

        Assert.InRange((double)missed / Operations, 0.008, 0.012);
    }

    [Fact]
    public void A_target_that_is_met_lets_recovery_go_beyond_its_limit()
    {
        _pace.TargetUs = 50_000;
        Write(5000, slowShare: 0.5);
        Assert.True(Share > 4);

        _pace.TargetUs = 0;
        _recovers = false;
        Write(1, slowShare: 0);
        Assert.InRange(Share, 0, 1);
    }

    private void Write(int times, double slowShare)
    {
        for (int i = 0; i < times; i++)
        {
            Write(slowShare);
        }
    }

    private bool Write(double slowShare)
    {
        bool isSlow = _random.NextDouble() < slowShare;
        Answer(isSlow ? _random.Next(5_000, 20_000) : _random.Next(400, 800));
        return isSlow;
    }

    private void Answer(long tookUs)
    {
        _nowUs += tookUs;
        if (_recovers)
        {
            _ = Share;
        }

        _pace.OnWrite(tookUs, _nowUs);
    }

}
