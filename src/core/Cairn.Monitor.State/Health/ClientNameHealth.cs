using Cairn.Maps.Auth;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports clients whose requests the OSDs cannot distinguish. Only earlier releases accepted such names.</summary>
internal static class ClientNameHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks) => checks.AddIfAny(
        "CLIENT_NAME_COLLISION",
        HealthSeverity.HealthWarn,
        [
            .. input.Map.Auth.Keys.Union([ClientCaps.Administrator]).GroupBy(ClientPermissions.GetEntityHash)
                .Where(static names => names.Count() > 1)
                .Select(static names => $"{string.Join(", ", names.Take(8))}: remove all but one with 'cairn auth rm NAME'"),
        ],
        static n => $"{n} group(s) of clients have names with the same hash, and can suppress each other's writes");
}
