using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Grpc.Core;

namespace Cairn.Cluster.Tests.Permissions;

/// <summary>
/// Lists the monitor commands. Each request goes beyond the limits of every role: it sets the flags that skip safety
/// checks, and names a pool that no capability does. The denial shows whether another form would be allowed.
/// </summary>
internal static class CommandEntries
{
    /// <summary>
    /// Lists the commands of the cluster. They have no stamp, so the monitor authorizes but never applies them.
    /// </summary>
    public static IEnumerable<Entry> ListClusterCommands()
    {
        foreach (FieldDescriptor action in Command.Descriptor.Oneofs[0].Fields)
        {
            Command command = new();
            SetAction(command, action);
            if (command.Volume is null && command.Operation is null)
            {
                yield return CreateEntry(action.Name, CreateVariants(command), stamp: null);
            }
        }
    }

    /// <summary>
    /// Lists the volume commands. The state machine must run to check their target, so they name a missing volume.
    /// </summary>
    public static IEnumerable<Entry> ListVolumeCommands(OsdMap map, SessionStamp stamp)
    {
        VolumeTarget missing = new() { Pool = map.FindPool(TestKeys.OtherPool)!.Id, Name = "not a valid name" };
        foreach (FieldDescriptor action in VolumeCommand.Descriptor.Oneofs[0].Fields)
        {
            VolumeCommand volume = new()
            {
                Client = new() { Id = 1 },
                Handle = 1,
                Volumes = { missing },
            };
            SetAction(volume, action);
            volume.Provision?.Create = new VolumeCreate();
            volume.Open?.Writable = true;
            if (action.Name is "move_pace" or "move_begin" or "move_commit")
            {
                volume.Volumes.Add(new VolumeTarget(missing) { Pool = map.FindPool(TestKeys.OwnPool)!.Id });
            }

            yield return CreateEntry(action.Name, [new Command { Volume = volume }], stamp);
        }
    }

    public static IEnumerable<Entry> ListOperationCommands()
    {
        foreach (FieldDescriptor action in OperationCommand.Descriptor.Oneofs[0].Fields)
        {
            OperationCommand operation = new();
            SetAction(operation, action);
            yield return CreateEntry(action.Name, [new Command { Operation = operation }], stamp: null);
        }
    }

    /// <summary>Returns the stamp with which commands are applied.</summary>
    public static async Task<SessionStamp> GetStampAsync(TestKey administrator)
    {
        CommandResult result = await SubmitAsync(administrator, new Command { ChangeFlags = new() }, stamp: null);
        return result.Stamp;
    }

    /// <summary>Returns the forms of a command whose rights depend on more than its flags.</summary>
    private static Command[] CreateVariants(Command command)
    {
        command.ChangeFlags?.Set.Add("pause");
        command.PoolRename?.NewName = TestKeys.OwnPool;
        if (command.ServiceKeyCreate is not null)
        {
            IEnumerable<ServiceKeyCreate> keys = ServiceKeyOwner.All.Select(static o => new ServiceKeyCreate
            {
                Owner = o.Name,
            });
            return [.. keys.Select(static key => new Command { ServiceKeyCreate = key })];
        }

        if (command.EncryptionSet is not null)
        {
            return [.. EncryptionSet.Descriptor.Oneofs[0].Fields.Select(CreateEncryptionCommand)];
        }

        if (command.PoolRename is not null)
        {
            PoolRename toUnusedName = new() { NewName = "unused" };
            return [command, new Command { PoolRename = toUnusedName }];
        }

        if (command.ConfigSet is not null || command.ConfigRemove is not null)
        {
            Command reserved = command.Clone();
            reserved.ConfigSet?.Name = "osd_trace_endpoint";
            reserved.ConfigRemove?.Name = "osd_trace_endpoint";
            return [command, reserved];
        }

        return [command];
    }

    private static Command CreateEncryptionCommand(FieldDescriptor change)
    {
        EncryptionSet set = new();
        SetAction(set, change);
        return new Command { EncryptionSet = set };
    }

    /// <summary>Selects a case of a oneof. Its value is empty, except for the flags that skip safety checks.</summary>
    private static void SetAction(IMessage command, FieldDescriptor action)
    {
        if (action.FieldType != FieldType.Message)
        {
            action.Accessor.SetValue(command, action.Accessor.GetValue(command));
            return;
        }

        IMessage body = action.MessageType.Parser.ParseFrom(ByteString.Empty);
        foreach (FieldDescriptor field in action.MessageType.Fields.InFieldNumberOrder())
        {
            if (field.Name is "force" or "confirm")
            {
                field.Accessor.SetValue(body, true);
            }
        }

        action.Accessor.SetValue(command, body);
    }

    private static Entry CreateEntry(string name, Command[] commands, SessionStamp? stamp)
    {
        List<Func<TestKey, Task<Outcome>>> requests = [];
        foreach (Command command in commands)
        {
            requests.Add(key => TryAsync(key, command, stamp));
        }

        return new Entry(name, requests);
    }

    private static async Task<Outcome> TryAsync(TestKey key, Command command, SessionStamp? stamp)
    {
        try
        {
            CommandResult result = await SubmitAsync(key, command, stamp);
            bool isDenied = result.Code == ErrorCode.PermissionDenied;
            return isDenied ? RpcEntries.ClassifyDenial(result.Message) : Outcome.Allowed;
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.PermissionDenied)
        {
            return RpcEntries.ClassifyDenial(e.Status.Detail);
        }
    }

    private static async Task<CommandResult> SubmitAsync(TestKey key, Command command, SessionStamp? stamp)
    {
        ByteString id = ByteString.CopyFrom(Guid.NewGuid().ToByteArray());
        CommandSession session = new()
        {
            Id = id,
            Sequence = 1,
            Stamp = stamp,
        };
        MonitorService.MonitorServiceClient monitor = new(key.Monitor);
        return await monitor.SubmitCommandAsync(new Command(command) { Id = id, Session = session });
    }
}
