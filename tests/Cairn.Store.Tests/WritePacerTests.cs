using Cairn.Store.Engine;
using Cairn.Store.Maintenance;

namespace Cairn.Store.Tests;

public sealed class WritePacerTests
{
    private readonly WritePacer _pacer = new(new StoreLock());

    [Fact]
    public void Writers_get_what_the_background_work_grants_until_it_has_caught_up()
    {
        Assert.Equal(1000, CountAdmitted());
        _pacer.Grant(10);
        Assert.Equal(11, CountAdmitted());
        _pacer.Grant(10);
        Assert.Equal(10, CountAdmitted());
        _pacer.Grant(null);
        Assert.Equal(1000, CountAdmitted());
    }

    [Fact]
    public void Unused_credit_is_bounded()
    {
        for (int i = 0; i < 500; i++)
        {
            _pacer.Grant(1);
        }

        Assert.InRange(CountAdmitted(), 1, 20);
    }

    private int CountAdmitted()
    {
        int count = 0;
        for (; count < 1000 && !_pacer.IsBlocking; count++)
        {
            _pacer.Charge(1);
        }

        return count;
    }
}
