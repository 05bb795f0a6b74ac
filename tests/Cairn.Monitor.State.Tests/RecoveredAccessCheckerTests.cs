using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Rescue;
using Google.Protobuf;
using MonitorMap = Cairn.Maps.Monitors.MonitorMap;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests that the thief of an OSD's key cannot bring forged rights into a monitor recovery unnoticed.</summary>
public sealed class RecoveredAccessCheckerTests
{
    private static readonly OsdMap Genuine = CreateGenuineMap();

    private static readonly Dictionary<string, OsdMap> Forgeries = new()
    {
        ["adds mon capability of client.thief: allow *"] = Grant("client.thief", new("allow *", "")),
        ["adds osd capability of client.app: allow rw"] = Grant("client.app", new("allow r", "allow rw")),
        ["lacks mon capability of client.app: allow r"] = Genuine with { Auth = Genuine.Auth.Clear() },
        ["lacks revoked keys of client.old"] = Change(static list =>
            list with
            {
                Generations = list.Generations.Clear(),
            }
        ),
        ["lacks revoked key of client.app"] = Change(static list => list with { Keys = list.Keys.Clear() }),
        ["adds valid key of client.old"] = Change(static list =>
            list with
            {
                SparedKeys = list.SparedKeys.Add("client.old", 7),
            }
        ),
        ["adds trusted CAs"] = Change(static list => list with { TrustedCas = new TrustedCaList { Version = 9 } }),
        ["adds recovery key"] = Genuine.WithEncryption(static policy =>
            policy.RecoveryKey = ByteString.CopyFromUtf8("key")
        ),
        ["adds connection mode"] = Genuine.WithEncryption(static policy => policy.Mode = ConnectionMode.Crc),
        ["adds new OSDs are encrypted"] = Genuine.WithEncryption(static policy => policy.EncryptNewOsds = true),
        ["adds last lockout of service.s3"] = Genuine.WithEncryption(static policy =>
            policy.Catalogs["service.s3"] = new CatalogTrust()
        ),
        ["adds approved target"] = Genuine.WithEncryption(static policy =>
            policy.Catalogs["b"] = new() { Targets = { ByteString.Empty } }
        ),
        ["adds approved policy"] = Genuine.WithEncryption(static policy =>
            policy.Catalogs["b"] = new() { Policies = { ByteString.Empty } }
        ),
        ["adds encrypted OSD"] = Genuine.WithEncryption(static policy => policy.EncryptedOsds.Add(1)),
        ["adds owner of secrets"] = Genuine.WithEncryption(static policy => policy.SecretOwners["client.app"] = 1),
        ["adds required feature level"] = Change(static list => list with { RequiredOsdLevel = 999 }),
        ["adds blocklist entry"] = Genuine with { Blocklist = Genuine.Blocklist.Add("client.app", 1) },
        ["adds name of pool 1: other"] = Genuine with
        {
            Pools = Genuine.Pools.SetItem(1, Genuine.Pools[1] with { Name = "other" }),
        },
        ["adds read-write publication"] = Publish(new Publication { Entity = "client.host2" }),
        ["is 2000000 epochs ahead"] = Genuine with { Epoch = new Epoch(Genuine.Epoch.Value + 2_000_000) },
        ["is 2000000 pool IDs ahead"] = Genuine with { MaxPoolId = Genuine.MaxPoolId + 2_000_000 },
        ["is 1 pool IDs behind"] = Genuine with { MaxPoolId = Genuine.MaxPoolId - 1 },
        [$"is {ulong.MaxValue - 7} snapshot IDs ahead"] = Genuine with { NewestSnapshot = ulong.MaxValue },
        ["is 7 snapshot IDs behind"] = Genuine with { NewestSnapshot = 0 },
        [$"is {uint.MaxValue - 3} monitor map versions ahead"] = SetMonitorMapVersion(Genuine, uint.MaxValue),
        ["is 3 monitor map versions behind"] = SetMonitorMapVersion(Genuine, 0),
        [@"adds mon capability of client.a: \x1b[2K"] = Grant("client.a", new("\e[2K", "")),
    };

    public static TheoryData<string> ForgeryNames => [.. Forgeries.Keys];

    [Theory]
    [MemberData(nameof(ForgeryNames))]
    public void One_honest_OSD_reveals_a_forgery_that_all_others_support(string difference)
    {
        OsdMap forged = Forgeries[difference];
        RecoveredAccessChecker checker = CreateChecker(
            saved: null,
            [new("osd.0", forged), new("osd.1", forged), new("osd.2", Genuine)]
        );

        List<string> lines = checker.FindUnconfirmedDifferences(forged, confirmedDigest: null);

        Assert.StartsWith("compared with osd.2 (", lines[0], StringComparison.Ordinal);
        Assert.Contains(lines, line => line.StartsWith($"  {difference}", StringComparison.Ordinal));
        Assert.Equal("the newest map agrees with osd.0, osd.1", lines[^1]);
    }

    [Fact]
    public void An_OSD_that_has_missed_only_other_changes_does_not_object()
    {
        OsdMap newer = (Genuine with { Flags = OsdMapFlags.NoOut }).AsSuccessorOf(Genuine);
        RecoveredAccessChecker checker = CreateChecker(Genuine, [new("osd.0", newer), new("osd.1", Genuine)]);

        Assert.Empty(checker.FindUnconfirmedDifferences(newer, confirmedDigest: null));
    }

    [Fact]
    public void An_OSD_that_has_missed_an_earlier_recovery_does_not_object()
    {
        MonitorState saved = MonitorState.Empty with { Map = Genuine, History = MapHistory.Create(Genuine) };
        MonitorRecoveryPlan plan = MonitorRecoveryPlan.Create(saved, osdMaps: null, newestPerOsd: [])!;
        OsdMap recovered = plan.BuildState(new("b", "10.0.0.2:3300", "10.0.0.2:3301")).Map!;
        RecoveredAccessChecker checker = CreateChecker(saved: null, [new("osd.0", recovered), new("osd.1", Genuine)]);

        Assert.Empty(checker.FindUnconfirmedDifferences(recovered, confirmedDigest: null));
    }

    [Theory]
    [InlineData("osd.0", true)]
    [InlineData("osd.0 osd.1", true)]
    [InlineData("osd.0 osd.1 osd.1 osd.77 file", true)]
    [InlineData("osd.0 osd.1 osd.2", false)]
    public void The_saved_state_objects_unless_most_of_its_OSDs_have_responded(string sources, bool objects)
    {
        OsdMap changed = Grant("client.new", new("allow *", ""));
        MapWitness[] witnesses = [.. sources.Split(' ').Select(name => new MapWitness(name, changed))];

        List<string> lines = CreateChecker(Genuine, witnesses)
            .FindUnconfirmedDifferences(changed, confirmedDigest: null);

        Assert.Equal(objects, lines.Count > 0);
    }

    [Fact]
    public void OSDs_that_have_missed_a_revocation_do_not_outvote_the_saved_state()
    {
        OsdMap saved = Change(static list => list with { Generations = list.Generations.Add("client.thief", 5) })
            .AsSuccessorOf(Genuine);
        OsdMap forged = Genuine.AsSuccessorOf(saved);
        RecoveredAccessChecker checker = CreateChecker(
            saved,
            [new("osd.0", forged), new("osd.1", Genuine), new("osd.2", Genuine)]
        );

        List<string> lines = checker.FindUnconfirmedDifferences(forged, confirmedDigest: null);

        Assert.Contains("  lacks revoked keys of client.thief: those before generation 5", lines);
    }

    [Fact]
    public void A_confirmation_does_not_cover_the_same_rights_with_other_counters()
    {
        OsdMap reviewed = Grant("client.new", new("allow r", ""));
        OsdMap[] swapped =
        [
            reviewed with
            {
                Epoch = new Epoch(uint.MaxValue - 10),
            },
            reviewed with
            {
                MaxPoolId = long.MaxValue,
            },
            reviewed with
            {
                NewestSnapshot = ulong.MaxValue,
            },
            SetMonitorMapVersion(reviewed, uint.MaxValue),
        ];
        RecoveredAccessChecker checker = CreateChecker(saved: null, [new("osd.1", Genuine)]);
        string digest = checker.GetDigestToConfirm(reviewed);

        Assert.Empty(checker.FindUnconfirmedDifferences(reviewed, digest));
        Assert.All(swapped, map => Assert.NotEmpty(checker.FindUnconfirmedDifferences(map, digest)));
    }

    [Fact]
    public void A_key_counts_as_revoked_if_any_source_says_so()
    {
        OsdMap revoking = Change(static list => list with { Generations = list.Generations.Add("osd.0", 5) });
        MapWitness thief = new("osd.0", Genuine, Key: (Generation: 4, KeyId: 1));
        MapWitness owner = new("osd.0", revoking, Key: (Generation: 5, KeyId: 2));
        const string Refusal = "osd.0 has answered with a key that is revoked according to";

        Assert.Empty(CreateChecker(revoking, [owner]).FindRevokedKeys());
        Assert.Equal([$"{Refusal} the saved state"], CreateChecker(revoking, [thief]).FindRevokedKeys());
        Assert.Equal([$"{Refusal} osd.0"], CreateChecker(saved: null, [thief, owner]).FindRevokedKeys());
    }

    private static RecoveredAccessChecker CreateChecker(OsdMap? saved, MapWitness[] witnesses) =>
        new(saved, witnesses, SHA256.HashData);

    private static OsdMap CreateGenuineMap()
    {
        World world = World.WithOsds(4);
        world.CreatePool("vms");
        OsdMap map = SetMonitorMapVersion(world.Map, 3) with { NewestSnapshot = 7 };
        RevocationList revocations = map.Revocations with
        {
            Generations = map.Revocations.Generations.Add("client.old", 5),
            Keys = map.Revocations.Keys.Add(("client.app", 3)),
        };
        return map with { Auth = map.Auth.Add("client.app", new ClientCaps("allow r", "")), Revocations = revocations };
    }

    private static OsdMap SetMonitorMapVersion(OsdMap map, uint version) =>
        map with
        {
            Monitors = MonitorMap.Create(map.Monitors.Members, version),
        };

    private static OsdMap Grant(string entity, ClientCaps caps) =>
        Genuine with
        {
            Auth = Genuine.Auth.SetItem(entity, caps),
        };

    private static OsdMap Change(Func<RevocationList, RevocationList> change) =>
        Genuine with
        {
            Revocations = change(Genuine.Revocations),
        };

    private static OsdMap Publish(Publication publication)
    {
        NamespaceId id = new(1, "volume:1");
        NamespaceState volume = new(id) { Publications = [publication] };
        return Genuine with { Namespaces = Genuine.Namespaces.Add(id, volume) };
    }
}
