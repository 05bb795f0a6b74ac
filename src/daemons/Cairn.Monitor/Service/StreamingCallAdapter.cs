using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Adapts a streaming call to a unary call that returns all of its responses.</summary>
internal static class StreamingCallAdapter
{
    public static AsyncUnaryCall<IReadOnlyList<T>> ToUnaryCall<T>(AsyncServerStreamingCall<T> call) =>
        new(ReadAllAsync(call), call.ResponseHeadersAsync, call.GetStatus, call.GetTrailers, call.Dispose);

    private static async Task<IReadOnlyList<T>> ReadAllAsync<T>(AsyncServerStreamingCall<T> call)
    {
        using (call)
        {
            List<T> all = [];
            await foreach (T item in call.ResponseStream.ReadAllAsync())
            {
                all.Add(item);
            }

            return all;
        }
    }
}
