using Cairn.Hosting.Wire;
using Cairn.Maps.Auth;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Grpc.Core;

namespace Cairn.Cluster.Tests.Permissions;

/// <summary>Lists the RPCs of a service, with requests that change nothing that the other entries depend on.</summary>
internal static class RpcEntries
{
    private static readonly Marshaller<byte[]> Bytes = Marshallers.Create(static bytes => bytes, static bytes => bytes);

    public static IEnumerable<Entry> List(ServiceDescriptor service, Func<TestKey, CallInvoker> getServer)
    {
        // Each command is an entry of its own.
        foreach (MethodDescriptor method in service.Methods.Where(static m => m.Name != "SubmitCommand"))
        {
            List<Func<TestKey, Task<Outcome>>> requests = [];
            foreach (IMessage request in CreateRequests(method))
            {
                requests.Add(key => CallAsync(getServer(key), method, request));
            }

            yield return new Entry(method.Name, requests);
        }
    }

    /// <summary>Classifies the error with which a server has denied a request.</summary>
    public static Outcome ClassifyDenial(string message)
    {
        string[] lacksRight = ["this operation requires", "profile gateway-admin", "has been revoked"];
        bool isDenied = lacksRight.Any(text => message.Contains(text, StringComparison.Ordinal));
        return isDenied ? Outcome.Denied : Outcome.Limited;
    }

    /// <remarks>An OSD's reports are empty, and so concern osd.0, while the key is that of osd.1.</remarks>
    private static IEnumerable<IMessage> CreateRequests(MethodDescriptor method)
    {
        ServiceKind[] kinds = [ServiceKind.Nbd, ServiceKind.S3, ServiceKind.Web];
        IEnumerable<ServiceInstance> instances = kinds.Select(static kind => new ServiceInstance { Kind = kind });
        return method.Name switch
        {
            "StopOsd" => [new StopOsdRequest { Osd = -1 }],
            "Watch" => [new WatchRequest { ReplayCount = 1 }],
            "GetServiceKey" => ServiceKeyOwner.All.Select(static o => new GetServiceKeyRequest { Owner = o.Name }),
            "RegisterService" => instances.Select(static instance => new ServiceReport { Instance = instance }),
            "DeregisterService" => instances,
            _ => [method.InputType.Parser.ParseFrom(ByteString.Empty)],
        };
    }

    /// <summary>Waits for the first reply. On the wire, a unary call is the same as a stream of one reply.</summary>
    private static async Task<Outcome> CallAsync(CallInvoker server, MethodDescriptor method, IMessage request)
    {
        Method<byte[], byte[]> raw = new(
            MethodType.ServerStreaming,
            method.Service.FullName,
            method.Name,
            Bytes,
            Bytes
        );
        try
        {
            using AsyncServerStreamingCall<byte[]> call = server.AsyncServerStreamingCall(
                raw,
                host: null,
                default,
                request.ToByteArray()
            );
            await call.ResponseStream.MoveNext();
            return Outcome.Allowed;
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.PermissionDenied)
        {
            return ClassifyDenial(e.Status.Detail);
        }
        catch (RpcException e) when (e.StatusCode is not (StatusCode.Unavailable or StatusCode.Unimplemented))
        {
            // The handler has run, and has found the request incomplete.
            return Outcome.Allowed;
        }
    }
}
