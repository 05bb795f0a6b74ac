using System.Text;
using Cairn.Maps.Auth;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// The blocklist and capabilities are enforced at execution, not only on arrival, and one client's requests cannot be
/// mistaken for another's.
/// </summary>
public sealed class FenceTests
{
    private const string Old = "client.old";

    private readonly TestCluster _cluster = new(3, 0, 1, 2);

    public FenceTests()
    {
        _cluster.Run();
        _cluster.AdvanceMap(null, static m => m with { Auth = m.Auth.SetItem(Old, new ClientCaps("", "allow rw")) });
        _cluster.Run();
        _cluster.Client = new ClientPermissions(Old);
    }

    [Fact]
    public void A_waiting_write_is_rejected_as_soon_as_its_client_is_blocklisted()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = Write("a", "old");
        _cluster.Run();
        Assert.Null(_cluster.FindReply(waiting));
        Blocklist();
        Assert.Equal(OpStatus.Blocklisted, _cluster.FindReply(waiting)?.Status);
        Assert.Equal("", GetContentAfterRecovery());
    }

    [Fact]
    public void A_waiting_write_is_rejected_when_its_client_loses_the_capability()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = Write("a", "old");
        _cluster.AdvanceMap(null, static m => m with { Auth = m.Auth.SetItem(Old, new ClientCaps("", "allow r")) });
        _cluster.Run();
        Assert.Equal(OpStatus.PermissionDenied, _cluster.FindReply(waiting)?.Status);
        Assert.Equal("", GetContentAfterRecovery());
    }

    [Fact]
    public void A_waiting_write_is_rejected_as_soon_as_its_certificate_is_revoked()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = Write("a", "old");
        _cluster.Run();
        _cluster.AdvanceMap(null, static m =>
            m with
            {
                Revocations = m.Revocations with { Generations = m.Revocations.Generations.SetItem(Old, 1) },
            }
        );
        _cluster.Run();
        Assert.Equal(OpStatus.PermissionDenied, _cluster.FindReply(waiting)?.Status);
        _cluster.Client = new ClientPermissions(Old, generation: 1);
        ulong renewed = Write("b", "new");
        Assert.Equal("b=new", GetContentAfterRecovery());
        Assert.Equal(OpStatus.Ok, _cluster.FindReply(renewed)?.Status);
    }

    /// <summary>
    /// The log must first show whether it was already applied. If it was not, it still must not be applied now.
    /// </summary>
    [Fact]
    public void A_waiting_resent_write_is_not_applied_after_its_client_is_blocklisted()
    {
        _cluster.Down([1, 2], [0]);
        ulong waiting = _cluster.ResendMarked(99, "a", new WriteFullOp("old"u8.ToArray()));
        Blocklist();
        Assert.Equal("", GetContentAfterRecovery());
        Assert.Equal(OpStatus.Blocklisted, _cluster.FindReply(waiting)?.Status);
    }

    [Fact]
    public void A_request_is_not_mistaken_for_that_of_another_client_with_the_same_id()
    {
        _cluster.Client = new ClientPermissions(ClientCaps.Administrator);
        ulong sequence = Write("others", "forged");
        _cluster.Run();
        _cluster.Client = new ClientPermissions(Old);
        _cluster.Resend(sequence, "mine", new WriteFullOp("data"u8.ToArray()));
        _cluster.Run();
        Assert.Equal("data", _cluster.Read("mine"));
    }

    [Fact]
    public void A_write_resent_after_a_change_of_primary_is_applied_once()
    {
        ulong sequence = _cluster.Submit("a", new AppendOp("x"u8.ToArray()));
        _cluster.Run();
        _cluster.Down(0, 1, 2);
        _cluster.RunFor(3000);
        _cluster.ResendMarked(sequence, "a", new AppendOp("x"u8.ToArray()));
        _cluster.Run();
        Assert.Equal("x", _cluster.Read("a"));
    }

    /// <summary>The new primary knows the request from the other replica's log, or from its own store.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void The_sender_of_a_request_is_known_after_a_change_of_primary_and_a_restart(bool isRestarted)
    {
        _cluster.Client = new ClientPermissions(ClientCaps.Administrator);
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
        _cluster.Client = new ClientPermissions(Old);
        _cluster.Resend(sequence, "mine", new WriteFullOp("data"u8.ToArray()));
        _cluster.Run();
        Assert.Equal("data", _cluster.Read("mine"));
    }

    private ulong Write(string name, string text) =>
        _cluster.Submit(name, new WriteFullOp(Encoding.UTF8.GetBytes(text)));

    private void Blocklist()
    {
        _cluster.AdvanceMap(null, static m => m with { Blocklist = m.Blocklist.Add(Old, long.MaxValue) });
        _cluster.Run();
    }

    private string GetContentAfterRecovery()
    {
        _cluster.Up(1, 0, 1);
        _cluster.Up(2, 0, 1, 2);
        _cluster.RunFor(5000);
        return _cluster.GetContent(0);
    }
}
