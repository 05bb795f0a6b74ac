using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using AuthorityList = Cairn.Maps.Wire.AuthorityList;
using Invitation = Cairn.Maps.Wire.Invitation;

namespace Cairn.Monitor.State.Tests;

/// <summary>Which certificates count, as commands change that.</summary>
public sealed class KeyBookTests
{
    private const string Web = "client.web";

    private static readonly ByteString Hash = ByteString.CopyFrom(new byte[32]);

    private readonly World _world = World.WithOsds(3, rules: Rules.Newest);

    [Theory]
    [InlineData("osd.1", false)]
    [InlineData("osd.1", true)]
    [InlineData("mon.b", false)]
    [InlineData(Web, false)]
    public void Who_is_removed_loses_every_certificate_that_was_issued_until_then(string entity, bool isDestroyed)
    {
        MonitorMap monitors = MonitorMap.Of([new MonitorEntry("a", "a:1", "a:2"), new MonitorEntry("b", "b:1", "b:2")]);
        _world.Apply(new Change { MonitorsFound = new MonitorsFound { Monitors = monitors.ToWire() } });
        _world.Command(new Command { AuthAdd = new AuthAdd { Entity = Web } });
        _world.MarkDown(1);
        uint issued = _world.Map.GenerationFor(entity);
        Assert.False(_world.Map.Keys.IsVoid(entity, 0));

        _world.Command(entity switch
        {
            Web => new Command { AuthRemove = new AuthRemove { Entity = Web } },
            "mon.b" => new Command { MonRemove = new MonRemove { Name = "b", Version = 1 } },
            _ when isDestroyed => new Command { OsdDestroy = new OsdDestroy { Osd = 1, Confirm = true } },
            _ => new Command { OsdRemove = new OsdRemove { Osd = 1, Confirm = true } },
        });
        OsdMap map = SnapshotCodec.Decode(SnapshotCodec.Encode(_world.State)).Map!;
        Assert.True(map.Keys.IsVoid(entity, issued));
        Assert.False(map.Keys.IsVoid(entity, map.GenerationFor(entity)));
        Assert.False(map.Keys.IsVoid("osd.0", 0));
        Assert.Equal(_world.Map.Digest, OsdMap.Decode(map.Encode()).Digest);
    }

    [Fact]
    public void An_osd_that_is_removed_leaves_no_options_to_the_next_of_its_number()
    {
        foreach (string section in (string[])["osd", "osd.1", "osd.10"])
        {
            _world.Command(new Command { ConfigSet = new ConfigSet { Section = section, Name = "crush_location", Value = "host=a" } });
        }

        _world.MarkDown(1);
        _world.Command(new Command { OsdRemove = new OsdRemove { Osd = 1, Confirm = true } });
        Assert.Equal(["osd", "osd.10"], _world.State.Config.Keys.Select(static key => key.Section));
    }

    [Fact]
    public void Of_two_revocations_in_one_epoch_the_second_voids_what_was_issued_for_the_first()
    {
        IReadOnlyList<ChangeResult> results = _world.Apply(_world.Change(Revoke(Web)), _world.Change(Revoke(Web)));
        Assert.True(_world.Map.Keys.IsVoid(Web, results[0].Generation));
        Assert.False(_world.Map.Keys.IsVoid(Web, results[1].Generation));
    }

    [Fact]
    public void An_osd_that_is_up_loses_its_key_only_if_that_is_meant_and_boots_with_a_new_one_only()
    {
        Assert.Equal(CommandStatus.Refused, _world.Command(Revoke("osd.1")).Status);
        uint generation = _world.Command(Revoke("osd.1", confirm: true)).Generation;
        Assert.False(_world.Osd(1).Up);
        ResultAssert.Is(ErrorCode.CertificateRejected, Boot(1, Rules.Newest, generation - 1));
        Assert.Equal(CommandStatus.Ok, Boot(1, Rules.Newest, generation).Status);
    }

    [Fact]
    public void Nothing_is_taken_back_while_a_program_runs_that_would_not_mind_and_none_comes_up_afterwards()
    {
        World older = World.WithOsds(1, rules: Rules.Newest, logRules: Rules.Operations - 1);
        Assert.Equal(CommandStatus.Invalid, older.Command(Revoke(Web)).Status);
        _world.MarkDown(1);
        Boot(1, Rules.Operations - 1);
        ResultAssert.Is(ErrorCode.UpgradeRequired, _world.Command(Revoke(Web)), "osd.1");

        _world.MarkDown(1);
        Assert.Equal(CommandStatus.Ok, _world.Command(Revoke(Web)).Status);
        ResultAssert.Is(ErrorCode.UpgradeRequired, Boot(1, Rules.Operations - 1));

        // Meanwhile its older program has followed the maps, and stored them without what it does not know.
        OsdMap before = _world.Map;
        Boot(1, Rules.Newest);
        OsdMap stored = OsdMap.Decode((before with { Keys = Maps.Auth.KeyBook.Empty }).Encode(), before.Digest);
        Assert.True(stored.Apply(OsdMapIncremental.Between(before, _world.Map)).Keys.IsVoid(Web, 0));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_token_is_good_once_and_for_its_own_entity(bool keepsOld)
    {
        Invite(keepsOld);
        Assert.False(_world.Map.Keys.IsVoid(Web, 0));
        Assert.Equal(CommandStatus.NotFound, Redeem("client.admin").Status);
        ChangeResult used = Redeem(Web);
        Assert.Equal(Web, used.Redeemed);
        Assert.False(_world.Map.Keys.IsVoid(Web, used.Generation));
        Assert.Equal(!keepsOld, _world.Map.Keys.IsVoid(Web, 0));
        Assert.Equal(CommandStatus.NotFound, Redeem(Web).Status);
    }

    [Fact]
    public void A_token_ends_with_its_time_and_with_the_keys_of_its_entity()
    {
        Invite(keepsOld: true);
        _world.Command(Revoke(Web));
        Assert.Equal(CommandStatus.NotFound, Redeem(Web).Status);
        Invite(keepsOld: true);
        _world.NowMs += 1000;
        Assert.Equal(CommandStatus.NotFound, Redeem(Web).Status);
        Assert.Empty(_world.Map.Keys.Invitations);
    }

    [Theory]
    [InlineData("nothing", true)]
    [InlineData("key", false)]
    [InlineData("capability", false)]
    public void A_token_ends_with_the_key_and_the_right_of_who_made_it(string takenBack, bool counts)
    {
        const string Deputy = "client.deputy";
        _world.Command(new Command { AuthAdd = new AuthAdd { Entity = Deputy, Caps = new() { Mon = "allow *" } } });
        Invite(keepsOld: true, by: Deputy);
        if (takenBack != "nothing")
        {
            _world.Command(
                takenBack == "key" ? Revoke(Deputy) : new() { AuthCaps = new() { Entity = Deputy, Caps = new() { Mon = "allow rw" } } });
        }

        Assert.Equal(counts, Redeem(Web).Status == CommandStatus.Ok);
    }

    [Fact]
    public void The_CA_changes_step_by_step()
    {
        (ByteString old, ByteString next) = (ByteString.CopyFromUtf8("old"), ByteString.CopyFromUtf8("next"));
        AuthorityList[] steps =
        [
            new() { Current = old, Next = next }, new() { Current = next, Former = old }, new() { Current = next },
        ];
        for (uint due = 0; due < steps.Length; due++)
        {
            foreach (AuthorityList step in steps.OrderBy(s => s == steps[due]))
            {
                AuthorityList wanted = new(step) { Version = due + 1 };
                ChangeResult result = _world.Command(new Command { AuthSetAuthorities = new AuthSetAuthorities { Authorities = wanted } });
                Assert.Equal(step == steps[due], result.Status == CommandStatus.Ok);
            }
        }
    }

    private static Command Revoke(string entity, bool confirm = false) =>
        new() { AuthRevoke = new AuthRevoke { Entity = entity, Confirm = confirm } };

    private ChangeResult Boot(int osd, uint rules, uint generation = 0)
    {
        OsdBooted boot = World.Boot(osd, incarnation: (ulong)_world.Log.Count, rules: rules);
        boot.Generation = generation;
        return _world.Apply(new Change { OsdBooted = boot })[0];
    }

    private void Invite(bool keepsOld, string by = "") => _world.Command(new Command
    {
        AuthInvite = new()
        {
            Invitation = new Invitation { TokenHash = Hash, Entity = Web, KeepsOld = keepsOld, InvitedBy = by }, DurationMs = 1000,
        },
    });

    private ChangeResult Redeem(string entity) =>
        _world.Command(new Command { AuthRedeem = new AuthRedeem { TokenHash = Hash, Entity = entity } });
}
