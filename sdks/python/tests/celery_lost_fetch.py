"""A worker that includes this module loses the first response that contains a job."""

import grpc

from celery_app import append
from muster._connection import Connection
from muster._proto.workers_pb2 import FetchJobsResponse

call = Connection.call


def lossy_call(self, *arguments, **options):
    operation = call(self, *arguments, **options)
    resume, value = operation.send, None
    while True:
        try:
            effect = resume(value)
        except StopIteration as stop:
            return stop.value
        try:
            resume, value = operation.send, (yield effect)
        except BaseException as error:
            resume, value = operation.throw, error
        if isinstance(value, FetchJobsResponse) and value.jobs and Connection.call is lossy_call:
            Connection.call = call
            append("lost", value.jobs[0].id)
            empty = grpc.aio.Metadata()
            resume, value = operation.throw, grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, empty, empty, "reset")


Connection.call = lossy_call
