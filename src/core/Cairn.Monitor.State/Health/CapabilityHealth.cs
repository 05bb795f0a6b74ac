using Cairn.Maps.Auth;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports capabilities that release 0.1 has stored, and that grant more than they appear to.</summary>
internal static class CapabilityHealth
{
    private const string ObjectPrefix = "object_prefix";

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach ((string client, ClientCaps caps) in input.Map.Auth)
        {
            // Searching the text first avoids parsing the capabilities of every client.
            bool hasPrefix = caps.Osd.Contains(ObjectPrefix, StringComparison.Ordinal);
            if (hasPrefix && OsdCaps.Parse(caps.Osd).EmptyRestrictions.Contains(ObjectPrefix))
            {
                findings.Add(new Finding(HealthSubjectKind.Client, client, $"{client} has osd \"{caps.Osd}\""));
            }
        }

        checks.AddIfAny("CLIENT_PREFIX_EMPTY", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} client(s) have an empty object_prefix, which restricts nothing"
        );
    }
}
