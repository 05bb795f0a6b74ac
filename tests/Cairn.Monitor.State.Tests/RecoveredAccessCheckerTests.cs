using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Rescue;
using Google.Protobuf;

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
        ["adds approved records"] = Genuine.WithEncryption(static policy =>
            policy.Catalogs["service.s3"] = new CatalogTrust()
        ),
        [@"adds mon capability of client.a: \x1b[2K"] = Grant("client.a", new("\e[2K", "")),
    };

    public static TheoryData<string> ForgeryNames => [.. Forgeries.Keys];

    [Theory]
    [MemberData(nameof(ForgeryNames))]
    public void One_honest_OSD_reveals_a_forgery_that_all_others_support(string difference)
    {
        OsdMap forged = Forgeries[difference];
        MapWitness[] witnesses = [new(["osd.0", "osd.1", "osd.2"], forged), new(["osd.3"], Genuine)];

        List<string> lines = RecoveredAccessChecker.DescribeDifferences(Offer(forged), saved: null, witnesses);

        Assert.Equal("compared with osd.3, the map of osd.0", lines[0]);
        Assert.Contains(lines, line => line.StartsWith($"  {difference}", StringComparison.Ordinal));
    }

    [Fact]
    public void An_OSD_that_has_missed_only_other_changes_does_not_object()
    {
        OsdMap newer = (Genuine with { Flags = OsdMapFlags.NoOut }).AsSuccessorOf(Genuine);
        MapWitness[] witnesses = [new(["osd.0"], newer), new(["osd.1"], Genuine)];

        Assert.Empty(RecoveredAccessChecker.DescribeDifferences(Offer(newer), Genuine, witnesses));
    }

    [Theory]
    [InlineData("osd.0", true)]
    [InlineData("osd.0 osd.1", true)]
    [InlineData("osd.0 osd.1 osd.77 file", true)]
    [InlineData("osd.0 osd.1 osd.2", false)]
    public void The_saved_state_objects_unless_most_of_its_OSDs_have_responded(string sources, bool objects)
    {
        OsdMap changed = Grant("client.new", new("allow *", ""));
        MapWitness[] witnesses = [new([.. sources.Split(' ')], changed)];

        List<string> lines = RecoveredAccessChecker.DescribeDifferences(Offer(changed), Genuine, witnesses);

        Assert.Equal(objects, lines.Contains("compared with the saved state, the map of osd.0"));
    }

    [Fact]
    public void A_key_counts_as_revoked_if_any_source_says_so()
    {
        static bool IsRevoked(OsdMap map) => map.Revocations.IsRevoked("client.old", generation: 1);

        OsdMap forged = Change(static _ => RevocationList.Empty);
        MapWitness thief = new(["osd.0"], forged);
        MapWitness honest = new(["osd.1"], Genuine);

        Assert.Null(RecoveredAccessChecker.FindRevoker(saved: null, [thief], IsRevoked));
        Assert.Equal("osd.1", RecoveredAccessChecker.FindRevoker(saved: null, [thief, honest], IsRevoked));
        Assert.Equal("the saved state", RecoveredAccessChecker.FindRevoker(Genuine, [thief], IsRevoked));
    }

    private static OsdMap CreateGenuineMap()
    {
        OsdMap map = World.WithOsds(4).Map;
        RevocationList revocations = map.Revocations with
        {
            Generations = map.Revocations.Generations.Add("client.old", 5),
            Keys = map.Revocations.Keys.Add(("client.app", 3)),
        };
        return map with { Auth = map.Auth.Add("client.app", new ClientCaps("allow r", "")), Revocations = revocations };
    }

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

    private static RecoveredMaps Offer(OsdMap map) => new("osd.0", [map]);
}
