CREATE TABLE public.sealmq_database (
    id smallint NOT NULL,
    identity uuid NOT NULL
);
CREATE TABLE public.sealmq_queue (
    mailbox character varying(255) NOT NULL,
    visitor text,
    visited_at timestamp with time zone,
    dead_letters bigint NOT NULL,
    read_due_at timestamp with time zone,
    pruned_at timestamp with time zone,
    ttl interval,
    longest_stay interval
);
CREATE TABLE public.sealmq_task (
    id uuid NOT NULL,
    path text NOT NULL,
    mailbox text NOT NULL,
    queue text,
    state character varying(10) NOT NULL,
    priority smallint NOT NULL,
    enqueued_at timestamp with time zone NOT NULL,
    run_after timestamp with time zone,
    due_at timestamp with time zone,
    started_at timestamp with time zone,
    last_attempted_at timestamp with time zone,
    finished_at timestamp with time zone,
    changed_at timestamp with time zone NOT NULL,
    attempts integer NOT NULL,
    worker_ids jsonb NOT NULL,
    errors jsonb NOT NULL,
    return_value text,
    wants_retry boolean NOT NULL,
    inbox_key text
);
CREATE TABLE public.sealmq_worker (
    id character varying(32) NOT NULL,
    mailboxes jsonb NOT NULL,
    alive_until timestamp with time zone NOT NULL
);
INSERT INTO public.sealmq_database (id, identity) VALUES (1, '1887d8e9-39c6-4c52-af7f-3ed2822ad202');
INSERT INTO public.sealmq_queue (mailbox, visitor, visited_at, dead_letters, read_due_at, pruned_at, ttl, longest_stay) VALUES ('shop.default', NULL, '2027-01-09 23:23:33.084495+00', 0, '2027-01-09 23:33:33.092775+00', NULL, '1 day', '15 days');
INSERT INTO public.sealmq_task (id, path, mailbox, queue, state, priority, enqueued_at, run_after, due_at, started_at, last_attempted_at, finished_at, changed_at, attempts, worker_ids, errors, return_value, wants_retry, inbox_key) VALUES ('e868e3e8-0279-493f-820a-256c66dbfbb5', 'shop.released.divide', 'shop.default', NULL, 'successful', 0, '2027-01-09 23:23:33.759175+00', NULL, NULL, '2027-01-09 23:23:33.832661+00', '2027-01-09 23:23:33.832661+00', '2027-01-09 23:23:33.845922+00', '2027-01-09 23:23:33.845922+00', 1, '["6fcbe65a7c7a435c8e690fc28e80896f"]', '[]', '{"quotient":0.5}', false, NULL);
INSERT INTO public.sealmq_task (id, path, mailbox, queue, state, priority, enqueued_at, run_after, due_at, started_at, last_attempted_at, finished_at, changed_at, attempts, worker_ids, errors, return_value, wants_retry, inbox_key) VALUES ('2d58e8b3-4690-4e85-9f21-29bc7113ebdd', 'shop.released.divide', 'shop.default', NULL, 'dead', 0, '2027-01-09 23:23:33.789909+00', NULL, '2027-01-09 23:23:33.907974+00', '2027-01-09 23:23:33.836138+00', '2027-01-09 23:23:33.836138+00', '2027-01-09 23:23:33.907974+00', '2027-01-09 23:23:33.907974+00', 1, '["6fcbe65a7c7a435c8e690fc28e80896f"]', '[{"traceback": "Traceback (most recent call last):\n  File \"sealmq/django/_task_runner.py\", line 147, in perform\n    self._call_task()\n    ~~~~~~~~~~~~~~~^^\n  File \"sealmq/django/_task_runner.py\", line 201, in _call_task\n    returned = task.call(*context, *result.args, **result.kwargs)\n  File \"django/tasks/base.py\", line 134, in call\n    return self.func(*args, **kwargs)\n           ~~~~~~~~~^^^^^^^^^^^^^^^^^\n  File \"shop/released.py\", line 16, in divide\n    raise NeverAgain(\"nothing can be divided by zero\")\nsealmq._errors.NeverAgain\n", "exception_class_path": "sealmq._errors.NeverAgain"}]', NULL, false, NULL);
INSERT INTO public.sealmq_worker (id, mailboxes, alive_until) VALUES ('6fcbe65a7c7a435c8e690fc28e80896f', '["shop.default"]', '2027-01-09 23:23:43.05959+00');
ALTER TABLE ONLY public.sealmq_database
    ADD CONSTRAINT sealmq_database_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.sealmq_queue
    ADD CONSTRAINT sealmq_queue_pkey PRIMARY KEY (mailbox);
ALTER TABLE ONLY public.sealmq_task
    ADD CONSTRAINT sealmq_task_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.sealmq_worker
    ADD CONSTRAINT sealmq_worker_pkey PRIMARY KEY (id);
CREATE INDEX sealmq_queue_mailbox_228ac5cb_like ON public.sealmq_queue USING btree (mailbox varchar_pattern_ops);
CREATE INDEX sealmq_task_by_change ON public.sealmq_task USING btree (changed_at);
CREATE INDEX sealmq_task_open ON public.sealmq_task USING btree (state, mailbox, due_at) WHERE ((state)::text = ANY ((ARRAY['ready'::character varying, 'running'::character varying, 'dead'::character varying, 'lost'::character varying, 'undone'::character varying])::text[]));
CREATE INDEX sealmq_task_to_retry ON public.sealmq_task USING btree (mailbox) WHERE wants_retry;
CREATE INDEX sealmq_task_with_value ON public.sealmq_task USING btree (finished_at) WHERE (return_value IS NOT NULL);
CREATE INDEX sealmq_worker_id_1c233a12_like ON public.sealmq_worker USING btree (id varchar_pattern_ops);
