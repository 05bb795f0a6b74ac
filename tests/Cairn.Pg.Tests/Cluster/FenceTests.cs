using System.Text;
using Cairn.Maps.Auth;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// Bans and capabilities hold for what is carried out, not only for what arrives; and nobody's requests pass for another's.
/// </summary>
public sealed class FenceTests
{
    private const string Old = "client.old";

    private readonly TestCluster _cluster = new(3, 0, 1, 2);

    public FenceTests()
    {
        _cluster.Run();
        _cluster.NextMap(null, static m => m with { Auth = m.Auth.SetItem(Old, new ClientCaps("", "allow rw")) });
        _cluster.Run();
        _cluster.Client = new ClientRights(Old);
    }

    [Fact]
    public void A_write_that_waits_for_its_pg_is_refused_as_soon_as_its_client_is_banned()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = Write("a", "old");
        _cluster.Run();
        Assert.Null(_cluster.ReplyTo(waiting));
        Ban();
        Assert.Equal(OpStatus.Blocklisted, _cluster.ReplyTo(waiting)?.Status);
        Assert.Equal("", ContentOnceWhole());
    }

    [Fact]
    public void A_write_that_waits_for_its_pg_is_refused_when_its_client_lost_the_capability()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = Write("a", "old");
        _cluster.NextMap(null, static m => m with { Auth = m.Auth.SetItem(Old, new ClientCaps("", "allow r")) });
        _cluster.Run();
        Assert.Equal(OpStatus.PermissionDenied, _cluster.ReplyTo(waiting)?.Status);
        Assert.Equal("", ContentOnceWhole());
    }

    [Fact]
    public void A_write_that_waits_for_its_pg_is_refused_as_soon_as_its_certificate_is_taken_back()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = Write("a", "old");
        _cluster.Run();
        _cluster.NextMap(null, static m => m with { Keys = m.Keys with { Generations = m.Keys.Generations.SetItem(Old, 1) } });
        _cluster.Run();
        Assert.Equal(OpStatus.PermissionDenied, _cluster.ReplyTo(waiting)?.Status);
        _cluster.Client = new ClientRights(Old, generation: 1);
        ulong renewed = Write("b", "new");
        Assert.Equal("b=new", ContentOnceWhole());
        Assert.Equal(OpStatus.Ok, _cluster.ReplyTo(renewed)?.Status);
    }

    /// <summary>Whether it was applied before, the log must tell first; that it was not is no leave to do it now.</summary>
    [Fact]
    public void A_write_that_was_sent_again_and_waits_is_not_applied_after_its_client_was_banned()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = _cluster.Resend(99, ageMs: 1000, "a", new WriteFullOp("old"u8.ToArray()));
        Ban();
        Assert.Equal("", ContentOnceWhole());
        Assert.Equal(OpStatus.Blocklisted, _cluster.ReplyTo(waiting)?.Status);
    }

    [Fact]
    public void A_request_is_not_taken_for_that_of_another_client_with_the_same_number()
    {
        _cluster.Client = new ClientRights(ClientCaps.Administrator);
        ulong sequence = Write("others", "forged");
        _cluster.Run();
        _cluster.Client = new ClientRights(Old);
        _cluster.Resend(sequence, "mine", new WriteFullOp("data"u8.ToArray()));
        _cluster.Run();
        Assert.Equal("data", _cluster.Read("mine"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_write_sent_again_after_a_change_of_primary_is_applied_once(bool areOsdsOld)
    {
        _cluster.AreOsdsOld = areOsdsOld;
        ulong sequence = _cluster.Submit("a", new AppendOp("x"u8.ToArray()));
        _cluster.Run();
        _cluster.Down(0, 1, 2);
        _cluster.RunFor(3000);
        _cluster.Resend(sequence, ageMs: 3000, "a", new AppendOp("x"u8.ToArray()));
        _cluster.Run();
        Assert.Equal("x", _cluster.Read("a"));
    }

    /// <summary>The new primary has the request from the other copy's log, or from its own store.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Who_sent_a_request_is_known_after_a_change_of_primary_and_a_restart(bool isRestarted)
    {
        _cluster.Client = new ClientRights(ClientCaps.Administrator);
        ulong sequence = Write("others", "forged");
        _cluster.Run();
        if (isRestarted)
        {
            _cluster.Down([0, 1, 2], []);
            _cluster.Up(1, 1);
            _cluster.Up(2, 1, 2);
        }
        else
        {
            _cluster.Down(0, 1, 2);
        }

        _cluster.RunFor(3000);
        _cluster.Client = new ClientRights(Old);
        _cluster.Resend(sequence, "mine", new WriteFullOp("data"u8.ToArray()));
        _cluster.Run();
        Assert.Equal("data", _cluster.Read("mine"));
    }

    private ulong Write(string name, string text) => _cluster.Submit(name, new WriteFullOp(Encoding.UTF8.GetBytes(text)));

    private void Ban()
    {
        _cluster.NextMap(null, static m => m with { Blocklist = m.Blocklist.Add(Old, long.MaxValue) });
        _cluster.Run();
    }

    private string ContentOnceWhole()
    {
        _cluster.Up(1, 0, 1);
        _cluster.Up(2, 0, 1, 2);
        _cluster.RunFor(5000);
        return _cluster.Content(0);
    }
}
