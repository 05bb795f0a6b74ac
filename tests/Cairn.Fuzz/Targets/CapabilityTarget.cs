using Cairn.Common;
using Cairn.Fuzz.Inputs;
using Cairn.Maps.Auth;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// Capabilities and entity names. Invalid capabilities are explained and grant nothing, and valid ones can be
/// evaluated.
/// </summary>
internal sealed class CapabilityTarget : FuzzTarget
{
    private static readonly string[] Seeds =
    [
        "allow *",
        "allow rw pool=a namespace='b' object_prefix \"c\", allow r; allow x",
        "client.a",
        "osd.3",
        "profile gateway user=client.*",
        "profile operator, profile viewer",
        "profile pool-owner pool=a",
        "profile volume-host-issuer user=client.a",
        "profile volumes-read-only pool=a volume=b",
    ];

    public override string Name => "capabilities";

    public override string[] KeywordNamespaces => ["Cairn.Maps.Auth"];

    public override IEnumerable<byte[]> CreateSeeds() =>
        Seeds.Select(static seed => new InputWriter().AddText(seed).ToArray());

    protected override bool Parse(InputReader input)
    {
        string text = input.ReadText();
        bool isForMonitors = ParseMonCaps(text);
        bool isForOsds = ParseOsdCaps(text);
        bool isName = ParseEntityName(text);
        return isForMonitors || isForOsds || isName;
    }

    private static bool ParseMonCaps(string text)
    {
        bool isValid = MonCaps.TryParse(text, out MonCaps caps, out string error);
        bool[] rights =
        [
            caps.Access != Access.None,
            caps.Roles != Role.None,
            caps.CanReadMaps,
            caps.OwnsPool("a"),
            caps.CanBackUp("a", "b"),
            caps.GetVolumeAccess("a", "b") != VolumeAccess.None,
        ];
        RequireValidOrPowerless(isValid, error, rights);
        return isValid;
    }

    private static bool ParseOsdCaps(string text)
    {
        bool isValid = OsdCaps.TryParse(text, out OsdCaps caps, out string error);
        bool allowsOneObject = caps.Allows(Access.Read, "a", "b", "c");
        bool allowsAllObjects = caps.AllowsAllObjects(Access.Read);
        Require(allowsOneObject || !allowsAllObjects, "the capabilities allow all objects, but not a particular one");

        RequireValidOrPowerless(isValid, error, [allowsOneObject, caps.AllowsAnyObject(Access.Read), !caps.IsEmpty]);
        return isValid;
    }

    private static bool ParseEntityName(string text)
    {
        if (!EntityName.TryParse(text, out EntityName name))
        {
            return false;
        }

        // Revocations are stored by name, and key files are named after their entity.
        Require($"{name}" == text, "the entity has two different names");
        Require(!text.Contains('/') && !text.Any(char.IsControl), "the name of the entity is not a safe file name");
        return true;
    }

    private static void RequireValidOrPowerless(bool isValid, string error, bool[] rights)
    {
        Require(isValid || error.Length > 0, "the error has no message");
        Require(isValid || !rights.Contains(true), "invalid capabilities grant a right");
    }
}
