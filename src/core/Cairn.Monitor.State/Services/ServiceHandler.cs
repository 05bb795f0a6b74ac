using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Records;

namespace Cairn.Monitor.State.Services;

/// <summary>Applies the changes of the <see cref="ServiceRegistry"/>.</summary>
internal static class ServiceHandler
{
    public static ChangeResult RecordStart(Draft draft, ServiceInstance instance)
    {
        if (!draft.Services.HasRoomFor(instance))
        {
            return ChangeResult.Refused(ErrorCode.LimitExceeded, ServicePolicy.DescribeLimit(instance.Entity));
        }

        draft.Services = draft.Services.With(instance);
        return ChangeResult.Ok();
    }

    public static ChangeResult RecordStop(Draft draft, string id)
    {
        draft.Services = draft.Services.Without(id);
        return ChangeResult.Ok();
    }

    /// <summary>Marks a silent instance down if it is expected to return, and otherwise removes it.</summary>
    public static ChangeResult RecordSilence(Draft draft, string id)
    {
        ServiceInstance? instance = draft.Services.Find(id);
        if (instance is null)
        {
            return ChangeResult.Ok();
        }

        bool isExpectedToReturn = instance.IsPermanent && ClientCaps.Exists(draft.Map, instance.Entity);
        if (!isExpectedToReturn)
        {
            draft.Services = draft.Services.Without(id);
            ClusterLogRecorder.RecordServiceExpiry(draft, instance);
        }
        else if (instance.DownSinceUnixMs == 0)
        {
            ServiceInstance down = new(instance) { DownSinceUnixMs = draft.StampUnixMs };
            draft.Services = draft.Services.With(down);
        }

        return ChangeResult.Ok();
    }

    /// <summary>Removes the instances that the command names or, if it names none, all that are down.</summary>
    public static ChangeResult Remove(Draft draft, ServiceRemove command)
    {
        foreach (string id in command.Ids)
        {
            if (draft.Services.Find(id) is null)
            {
                return ChangeResult.NotFound(
                    ErrorCode.NotFound,
                    $"service '{id}' is not registered; run 'cairn service ls' to list the services"
                );
            }
        }

        IEnumerable<string> downIds = draft.Services.All.Where(static i => i.DownSinceUnixMs != 0).Select(i => i.Id);
        string[] ids = command.Ids.Count > 0 ? [.. command.Ids.Distinct()] : [.. downIds];
        foreach (string id in ids)
        {
            draft.Services = draft.Services.Without(id);
        }

        return ChangeResult.Ok($"removed {ids.Length} service(s)");
    }
}
