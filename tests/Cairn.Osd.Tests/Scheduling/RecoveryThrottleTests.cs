using Cairn.Osd.Scheduling;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class RecoveryThrottleTests
{
    private readonly RecoveryThrottle _throttle = new();
    private readonly Random _random = new(1);
    private long _nowUs;
    private bool _isRecovering = true;

    private double Share => _throttle.GetShare(_nowUs);

    [Fact]
    public void Recovery_gets_its_full_limit_if_clients_are_unaffected()
    {
        Write(2000, slowShare: 0.05);

        Assert.Equal(1, Share, 0.3);
    }

    [Fact]
    public void Recovery_is_throttled_within_a_few_writes_when_it_overloads_the_disk()
    {
        Write(500, slowShare: 0);
        Write(20, slowShare: 1);

        Assert.InRange(Share, 0, 0.1);
    }

    /// <summary>The faster recovery runs, the more writes it delays.</summary>
    [Theory]
    [InlineData(0.2)]
    [InlineData(1)]
    [InlineData(5)]
    public void The_throttle_converges_on_one_slow_write_in_ten(double slowShareAtFullRate)
    {
        Write(500, slowShare: 0);
        int slow = 0;
        const int Writes = 20_000;
        for (int i = 0; i < Writes; i++)
        {
            slow += Write(slowShareAtFullRate * Share) ? 1 : 0;
        }

        Assert.InRange((double)slow / Writes, 0.05, 0.15);
    }

    [Fact]
    public void Fewer_slow_writes_are_tolerated_if_few_were_slow_without_recovery()
    {
        _isRecovering = false;
        Write(2000, slowShare: 0.01);
        _isRecovering = true;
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
    public void Uniformly_slower_writes_under_higher_load_do_not_throttle_recovery()
    {
        Write(500, slowShare: 0);
        for (int i = 0; i < 2000; i++)
        {
            CompleteWrite(_random.Next(8_000, 16_000));
        }

        Assert.Equal(1, Share);
    }

    /// <summary>Otherwise many writes would be slow before the right rate is found.</summary>
    [Fact]
    public void Recovery_starts_with_a_small_share()
    {
        _isRecovering = false;
        Write(2000, slowShare: 0);

        Assert.InRange(Share, 0, 0.1);
    }

    [Fact]
    public void Recovery_is_unthrottled_when_clients_stop_writing()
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
    public void With_a_target_the_throttle_converges_on_one_miss_in_a_hundred(bool writes)
    {
        _throttle.TargetUs = 2000;
        int missed = 0;
        const int Operations = 50_000;
        for (int i = 0; i < Operations; i++)
        {
            long tookUs = _random.NextDouble() < 0.05 * Share ? 2100 : 1900;
            missed += tookUs > _throttle.TargetUs ? 1 : 0;
            _nowUs += tookUs;
            (writes ? _throttle.OnWrite : (Action<long, long>)_throttle.OnRead)(tookUs, _nowUs);
        }

        Assert.InRange((double)missed / Operations, 0.008, 0.012);
    }

    [Fact]
    public void Recovery_can_exceed_its_limit_while_the_target_is_met()
    {
        _throttle.TargetUs = 50_000;
        Write(5000, slowShare: 0.5);
        Assert.True(Share > 4);

        _throttle.TargetUs = 0;
        _isRecovering = false;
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
        CompleteWrite(isSlow ? _random.Next(5_000, 20_000) : _random.Next(400, 800));
        return isSlow;
    }

    private void CompleteWrite(long tookUs)
    {
        _nowUs += tookUs;
        if (_isRecovering)
        {
            _ = Share;
        }

        _throttle.OnWrite(tookUs, _nowUs);
    }
}
